package roundtrip

import (
	"log/slog"
	"strings"
	"testing"
)

func TestEachNewMapIsLoggedOnce(t *testing.T) {
	var warnings NewMapWarnings
	var log strings.Builder
	warnings.Add("Early")
	warnings.LogTo(slog.New(slog.NewTextHandler(&log, nil)))
	for _, field := range []string{"Early", "Late", "Late"} {
		warnings.Add(field)
	}
	for _, field := range []string{"Early", "Late"} {
		if n := strings.Count(log.String(), "field="+field); n != 1 {
			t.Errorf("%s is logged %d times", field, n)
		}
	}
}

func TestNewMapWarningSaysHowToKeepHistory(t *testing.T) {
	var log strings.Builder
	warnOfNewMap(slog.New(slog.NewTextHandler(&log, nil)), "Limits")
	for _, advice := range []string{"no entries in Initial", "set them with a change", "rewrites history", "0.10 or earlier"} {
		if !strings.Contains(log.String(), advice) {
			t.Errorf("the warning lacks %q: %s", advice, &log)
		}
	}
}
