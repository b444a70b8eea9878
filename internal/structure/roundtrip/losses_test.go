package roundtrip

import (
	"strings"
	"testing"
)

func TestOnlyAnUnsetUnknownFieldNamesItsTag(t *testing.T) {
	for change, tagHelps := range map[string]bool{`{"Note":""}`: true, `{"Note":"rent"}`: false} {
		var l Losses
		l.NoteChange(1, []byte(change), ShapeOf[struct{ Amount int }](), nil)
		if err := l.Dropped(); err == nil || strings.Contains(err.Error(), "omitzero") != tagHelps {
			t.Errorf("after %s, the copy has dropped: %v", change, err)
		}
	}
}
