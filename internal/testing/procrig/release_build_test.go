//go:build system

package procrig

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

// requireReleaseVariable, if set, makes a skipped mixed-version test fail. CI sets it.
const requireReleaseVariable = "COPYCAT_REQUIRE_RELEASE"

// lastRelease is this test binary as of the only release that runs in one cluster with this build.
var lastRelease = &variant{commit: released.Last().Commit, pkg: "internal/testing/procrig"}

// requireRelease turns a later skip of the test into a failure, if requireReleaseVariable is set.
func requireRelease(t *testing.T) {
	if os.Getenv(requireReleaseVariable) != "" {
		t.Cleanup(func() {
			if t.Skipped() {
				t.Errorf("skipped, although %s is set", requireReleaseVariable)
			}
		})
	}
}

// releaseBinary builds a release, or skips the test in a checkout without history.
func releaseBinary(t *testing.T, release *variant) string {
	t.Helper()
	requireRelease(t)
	if err := exec.Command("git", "cat-file", "-e", release.commit+"^{commit}").Run(); err != nil {
		t.Skipf("the release is built from the git history, which lacks %s: %v", release.commit, err)
	}
	return release.must(t)
}

// checkOut writes the variant's commit to dir.
func (v *variant) checkOut(root, dir string) error {
	cmd := exec.Command("git", "archive", "--worktree-attributes", v.commit) // for LF
	cmd.Dir = root
	packed, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("git archive %s: %w", v.commit, err)
	}
	archive := tar.NewReader(bytes.NewReader(packed))
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && h.Typeflag == tar.TypeReg {
			var data []byte
			name := filepath.Join(dir, filepath.FromSlash(h.Name))
			data, err = io.ReadAll(archive)
			err = errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, data, 0o600))
		}
		if err != nil {
			return err
		}
	}
}
