//go:build system

package wan

import (
	"bytes"
	"encoding/json"
	"go/build"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestQuickTestsPassOffLinux runs the quick tests of the emulation with the source files that macOS builds.
// A test that needs Linux must skip there.
func TestQuickTestsPassOffLinux(t *testing.T) {
	long.Only(t)
	t.Parallel()
	packages := []string{".", "../../../internal/testing/netproxy"}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{filesAsOn(t, "darwin", packages)})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "overlay.json")
	if err := os.WriteFile(path, overlay, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-tags=system", "-vet=off", "-overlay", path, ".")
	cmd.Env = append(os.Environ(), "COPYCAT_LONG=", "CI=")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// filesAsOn returns the replacements for go build -overlay that give the packages the files of another system.
// It hides the files that only this system builds, and removes the constraint from those that only the other builds.
func filesAsOn(t *testing.T, system string, packages []string) map[string]string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	this := build.Default
	this.BuildTags = []string{"system"}
	other := this
	other.GOOS = system
	copies, replace := t.TempDir(), map[string]string{}
	for _, pkg := range packages {
		dir, err := filepath.Abs(pkg)
		check(err)
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		check(err)
		for _, file := range files {
			here, err := this.MatchFile(dir, filepath.Base(file))
			check(err)
			there, err := other.MatchFile(dir, filepath.Base(file))
			check(err)
			switch {
			case here && !there:
				replace[file] = ""
			case there && !here:
				source, err := os.ReadFile(file)
				check(err)
				replace[file] = filepath.Join(copies, strconv.Itoa(len(replace)))
				check(os.WriteFile(replace[file], bytes.Replace(source, []byte("//go:build"), []byte("//"), 1), 0o600))
			}
		}
	}
	return replace
}
