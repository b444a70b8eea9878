//go:build system

package procrig

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/overlay"
	"github.com/copycat-replication/copycat/internal/testing/released"
)

// requireReleaseVariable, if set, makes a skipped mixed-version test fail. CI sets it.
const requireReleaseVariable = "COPYCAT_REQUIRE_RELEASE"

// releases has a build of this test binary for each release's number.
var releases = releaseVariants()

// releaseVariants leaves the libraries unchanged. The children of early releases gain the requests that the tests need.
func releaseVariants() map[string]*variant {
	all := map[string]*variant{
		"0.1": {
			pkg: "internal/procrig", added: []string{"child_catalog.go"},
			edits: []overlay.Edit{{File: "internal/procrig/child.go", Old: `	case "status":`, New: `	case "catalog":
		return with(r, c.catalog)
	case "status":`}},
		},
		"0.2": {
			added: []string{"specimen_test.go", "../compat/specimen/specimen.go", "../compat/specimen/contents.go"},
			edits: []overlay.Edit{{File: "internal/testing/procrig/main_test.go", Old: "Child()", New: "Child(specimenService())"}},
		},
		"0.3": {
			added: []string{"specimen_level2_test.go", "specimen_rollback_test.go", "../compat/specimen/level2.go"},
			edits: []overlay.Edit{{File: "internal/testing/procrig/main_test.go", Old: "Child(specimenService(),", New: `Child(specimenService(), level2Service(), storeService(), NewService("restore", restoreLevel2),`}},
		},
		"0.4": {
			added: []string{"specimen_level3_test.go", "specimen_rollback_test.go", "../compat/specimen/level3.go"},
			edits: []overlay.Edit{{File: "internal/testing/procrig/main_test.go", Old: "level2Service(),", New: `level2Service(), level3Service(), storeService(), NewService("restore", restoreLevel2),`}},
		},
		"0.7": {
			added: []string{"map_service_test.go"},
			edits: []overlay.Edit{
				{File: "internal/testing/procrig/main_test.go", Old: "storeService(),", New: "storeService(), mapService(),"},
				{File: "internal/testing/procrig/wire.go", Old: "type startRequest struct {", New: "type startRequest struct {\nNonVoting bool"},
				{File: "internal/testing/procrig/child.go", Old: "Profile: copycat.Local,", New: "Profile: copycat.Local, NonVoting: q.NonVoting,"},
			},
		},
		"0.11": {
			added: []string{"child_credentials.go"},
			edits: []overlay.Edit{
				{File: "internal/testing/procrig/wire.go", Old: "type startRequest struct {", New: "type startRequest struct {\nCredentials credentialFiles"},
				{File: "internal/testing/procrig/child.go", Old: "copycat.NewCopyCat(&copycat.Config{", New: "newNode(q.Credentials, &copycat.Config{"},
			},
		},
	}
	for _, r := range released.All {
		v := cmp.Or(all[r.Number], new(variant))
		v.commit, v.pkg = r.Commit, cmp.Or(v.pkg, "internal/testing/procrig")
		all[r.Number] = v
	}
	return all
}

// since returns the numbers of long.Releases.
func since(first string) (numbers []string) {
	for _, r := range long.Releases(first) {
		numbers = append(numbers, r.Number)
	}
	return numbers
}

// recentReleases can promote a site and keep an archive.
var recentReleases = since("0.5")

// forEachRelease runs a subtest with each release's binary.
func forEachRelease(t *testing.T, test func(t *testing.T, old string)) {
	forEachOf(t, since("0.1"), test)
}

func forEachOf(t *testing.T, numbers []string, test func(t *testing.T, old string)) {
	t.Parallel()
	for _, number := range numbers {
		t.Run(number, func(t *testing.T) { test(t, releaseBinary(t, releases[number])) })
	}
}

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

// checkOut writes the variant's commit to dir, and adds its files from the working tree.
func (v *variant) checkOut(root, dir string) error {
	cmd := exec.Command("git", "archive", "--worktree-attributes", v.commit) // for LF, which the edits expect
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
		if err := write(v.pkg+"/"+name, data, err); err != nil {
			return err
		}
	}
	return nil
}
