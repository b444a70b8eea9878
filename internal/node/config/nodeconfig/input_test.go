package nodeconfig

import (
	"flag"
	"log/slog"
	"strings"
	"testing"
)

func TestSwitchInPlaceOfAPath(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"tls-dir", "tls-ca", "cluster-key-file"} {
		var fs flag.FlagSet
		apply := new(Config).RegisterFlags(&fs)
		if err := fs.Set(name, "false"); err != nil {
			t.Fatal(err)
		}
		if err := apply(); err == nil || !strings.Contains(err.Error(), "omit the setting") {
			t.Errorf("-%s false: %v", name, err)
		}
	}
}

// A warning of CorrectInput becomes a condition, and would fail copycat status -check on a node that was healthy.
func TestSwitchInPlaceOfTheDataDirectoryIsOnlyLogged(t *testing.T) {
	t.Parallel()
	for dir, isLogged := range map[string]bool{"off": true, "./off": false} {
		var log strings.Builder
		c := (&Config{CopyCatDataDir: dir, Logger: slog.New(slog.NewTextHandler(&log, nil))}).WithDefaults()
		if warnings, err := c.CorrectInput(), CheckNewDir(dir); len(warnings) > 0 || err != nil {
			t.Errorf("the directory %q causes %v, %v", dir, warnings, err)
		}
		if strings.Contains(log.String(), "data directory") != isLogged {
			t.Errorf("the log for %q is %q", dir, log.String())
		}
	}
}
