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

	"github.com/copycat-replication/copycat/internal/testing/overlay"
)

const (
	// releaseCommit is the release that this build must run beside.
	releaseCommit = "67dcd3a831cba483302bf4ce626ef38fb10a1be2"
	// releaseRigDir is this package's directory at releaseCommit.
	releaseRigDir = "internal/procrig"
	// requireReleaseVariable, if set, makes a skipped mixed-version test fail. CI sets it.
	requireReleaseVariable = "COPYCAT_REQUIRE_RELEASE"
)

// release is this test binary at releaseCommit. The library is unchanged; its child gains the
// requests of child_catalog.go.
var release = &variant{commit: releaseCommit, added: []string{"child_catalog.go"}, edits: []overlay.Edit{
	{File: releaseRigDir + "/child.go", Old: `	case "status":`, New: `	case "catalog":
		return with(r, c.catalog)
	case "status":`},
}}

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

// releaseBinary builds the release, or skips the test in a checkout without history.
func releaseBinary(t *testing.T) string {
	t.Helper()
	requireRelease(t)
	if err := exec.Command("git", "cat-file", "-e", releaseCommit+"^{commit}").Run(); err != nil {
		t.Skipf("the release is built from the git history, which lacks %s: %v", releaseCommit, err)
	}
	return release.must(t)
}

// checkOut writes the variant's commit to dir, and adds its files from this package.
func (v *variant) checkOut(root, dir string) error {
	cmd := exec.Command("git", "archive", v.commit)
	cmd.Dir = root
	packed, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("git archive %s: %w", v.commit, err)
	}
	write := func(name string, data []byte, err error) error {
		name = filepath.Join(dir, filepath.FromSlash(name))
		return errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, data, 0o600))
	}
	archive := tar.NewReader(bytes.NewReader(packed))
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && h.Typeflag == tar.TypeReg {
			var data []byte
			data, err = io.ReadAll(archive)
			err = write(h.Name, data, err)
		}
		if err != nil {
			return err
		}
	}
	for _, name := range v.added {
		data, err := os.ReadFile(name)
		if err := write(releaseRigDir+"/"+name, data, err); err != nil {
			return err
		}
	}
	return nil
}
