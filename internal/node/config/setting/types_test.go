package setting

import (
	"flag"
	"strings"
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

func TestBandwidthRefusesUnitsThatMayMeanBits(t *testing.T) {
	t.Parallel()
	for text, spellings := range map[string][2]string{
		"100Mb": {"100MB", "12.5MB"}, "100 mb": {"100MB", "12.5MB"}, "64Mib": {"64MiB", "8MiB"}, "1Gbit/s": {"1GB", "0.125GB"},
		"100Mbps": {"100MB", "12.5MB"}, "100MBit": {"100MB", "12.5MB"}, "8000000b": {"8000000B", "1000000B"},
	} {
		var got int64
		err := Bandwidth("rate", &got, "").Parse(text)
		if !usertext.IsAmbiguous(err) || !strings.Contains(err.Error(), "write "+spellings[0]+" for bytes, or "+spellings[1]+" ") {
			t.Errorf("%q: %v", text, err)
		}
		for _, advised := range spellings {
			if err := Bandwidth("rate", &got, "").Parse(advised); err != nil {
				t.Errorf("%q: %v", advised, err)
			}
		}
	}
	for text, want := range map[string]int64{"100MB": 100e6, "64MiB": 64 << 20, "64Mi": 64 << 20, "100M": 100e6, "1000000": 1e6} {
		var got int64
		if err := Bandwidth("rate", &got, "").Parse(text); err != nil || got != want {
			t.Errorf("%q: got %d and %v", text, got, err)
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
