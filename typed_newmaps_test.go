package copycat

import (
	"log/slog"
	"strings"
	"testing"
)

func TestEachNewMapIsLoggedOnce(t *testing.T) {
	var warnings newMapWarnings
	var log strings.Builder
	warnings.add("Early")
	warnings.logTo(slog.New(slog.NewTextHandler(&log, nil)))
	for _, field := range []string{"Early", "Late", "Late"} {
		warnings.add(field)
	}
	for _, field := range []string{"Early", "Late"} {
		if n := strings.Count(log.String(), "field="+field); n != 1 {
			t.Errorf("%s is logged %d times", field, n)
		}
	}
}
