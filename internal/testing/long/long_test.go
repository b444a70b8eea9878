package long

import (
	"flag"
	"testing"
)

func setFlag(t *testing.T, name, value string) {
	set := func(value string) {
		if err := flag.Set(name, value); err != nil {
			t.Error(err)
		}
	}
	old := flag.Lookup(name).Value.String()
	t.Cleanup(func() { set(old) })
	set(value)
}

func TestSelection(t *testing.T) {
	for _, c := range []struct {
		variable, long, run string
		runs, full          bool
	}{
		{long: "false"},
		{variable: "0", long: "false"},
		{variable: "1", long: "false", runs: true, full: true},
		{long: "true", runs: true, full: true},
		{long: "false", run: "TestSelection", runs: true},
	} {
		t.Setenv(Variable, c.variable)
		setFlag(t, "long", c.long)
		setFlag(t, "test.run", c.run)
		ran := false
		t.Run("long test", func(t *testing.T) {
			Only(t)
			ran = true
		})
		if full := Size(1, 2) == 2; ran != c.runs || full != c.full {
			t.Errorf("%+v: ran %t, full size %t", c, ran, full)
		}
	}
}
