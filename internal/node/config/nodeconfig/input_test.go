package nodeconfig

import (
	"flag"
	"slices"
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
	isAboutDir := func(w Warning) bool { return strings.Contains(w.Cause.Error(), "CopyCatDataDir") }
	for dir, warns := range map[string]bool{"off": true, "./off": false} {
		if c := (&Config{CopyCatDataDir: dir}); slices.ContainsFunc(c.CorrectInput(), isAboutDir) != warns || CheckNewDir(dir) != nil {
			t.Errorf("the directory %q must be accepted, with a warning: %t", dir, warns)
		}
	}
}
