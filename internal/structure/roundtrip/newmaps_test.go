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
