package nodeconfig

import (
	"errors"
	"flag"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/node/creds/pki"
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

// An empty -tls-dir is an error, so a word is the way to override a directory that the environment names.
func TestUnusedTLSDirectoryMayBeASwitch(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if _, err := pki.Issue(dir, []pki.Node{{Name: "a", Hosts: []string{"a"}}}, time.Now(), time.Now().AddDate(1, 0, 0)); err != nil {
		t.Fatal(err)
	}
	var fs flag.FlagSet
	var c Config
	apply := c.RegisterFlags(&fs)
	args := []string{"-tls-dir", "none", "-tls-cert", dir + "/a/tls.crt", "-tls-key", dir + "/a/tls.key", "-tls-ca", dir + "/a/ca.crt"}
	if err := errors.Join(fs.Parse(args), apply()); err != nil || c.TLS == nil {
		t.Errorf("TLS is %v: %v", c.TLS, err)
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
