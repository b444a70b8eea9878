package cadence

import (
	"strings"
	"testing"
)

// A script has one character per tick: b if the workers are behind.
func TestOverload(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]bool{
		"bbb":                            false,
		"bbbb":                           true,
		strings.Repeat("b.........", 50): false,
		strings.Repeat("b", 500) + strings.Repeat(".", 49): true,
		strings.Repeat("b", 500) + strings.Repeat(".", 50): false,
	} {
		var o Overload
		for _, tick := range script {
			o.Tick(tick == 'b')
		}
		if o.IsOn() != want {
			t.Errorf("%s: overloaded: %t", script, o.IsOn())
		}
	}
}
