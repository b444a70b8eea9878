package setting

import (
	"flag"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/text/usertext"
)

func TestSizeWithAFractionNeedsAUnit(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]struct {
		bytes     int
		ambiguous bool
	}{
		"1.5": {0, true}, "0.5": {0, true}, ".5": {0, true}, "2.05": {0, true}, "1.5 B": {0, true}, "1024.50": {0, true}, "64.000": {0, true},
		"1.5KiB": {1536, false}, "1.5k": {1500, false}, "4096.0": {4096, false}, "13107.2": {13107, false}, "858993459.2": {858993459, false}, "1": {1, false},
	} {
		var got int
		err := Size("size", &got, "").Parse(text)
		if got != want.bytes || usertext.IsAmbiguous(err) != want.ambiguous || err != nil && !want.ambiguous {
			t.Errorf("%q: got %d and %v, want %+v", text, got, err, want)
		}
	}
}

func TestSettingsAndCommandLinesTakeDays(t *testing.T) {
	t.Parallel()
	var setting time.Duration
	if err := Duration("after", &setting, "").Parse("2d"); err != nil || setting != 48*time.Hour {
		t.Errorf("a setting: %v, %v", setting, err)
	}
	var fs flag.FlagSet
	ttl := fs.Duration("ttl", 0, "")
	if err := ParseCommandLine(&fs, []string{"-ttl", "2d"}); err != nil || *ttl != 48*time.Hour {
		t.Errorf("a flag: %v, %v", *ttl, err)
	}
	if kind, _ := flag.UnquoteUsage(fs.Lookup("ttl")); kind != "duration" {
		t.Errorf("the usage text calls the value %q", kind)
	}
}
