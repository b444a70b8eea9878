//go:build system

package procrig

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/overlay"
)

// variant is another build of this test binary: a release, a version of CopyCat that does
// not exist, or one that breaks what no signal and no proxy can break. It is
// built once, when it is first asked for, and without the race detector.
type variant struct {
	commit string // of the source; empty: the working tree
	pkg    string // this package's directory at commit
	edits  []overlay.Edit

	once   sync.Once
	dir    string
	binary string
	err    error
}

// What the environment of a variant's process may say.
const (
	sessionVariable  = "COPYCAT_PROCRIG_SESSION"   // how long a session lives without its node
	failSyncVariable = "COPYCAT_PROCRIG_FAIL_SYNC" // a file: while it exists, no fdatasync succeeds
)

var (
	// minor is the next minor version: of connections, of the log's files and of
	// snapshots. Its processes also obey the variables above.
	minor = &variant{edits: []overlay.Edit{
		{File: "wal/format.go", Old: "formatMinor = 0", New: "formatMinor = 1"},
		{File: "snapshot/format.go", Old: "minorVersion = 0", New: "minorVersion = 1"},
		{File: "internal/transport/record.go", Old: "versionMinor = ", New: "versionMinor = 1 + "},
		{File: "raftgroup/internal/hostenv/config.go", Old: "import (", New: `import (
	"os"`},
		{File: "raftgroup/internal/hostenv/config.go", Old: "c.SessionTimeout = cmp.Or(c.SessionTimeout, max(c.ReplaceAfter, ResubscribeTime))", New: `if d, err := time.ParseDuration(os.Getenv("` + sessionVariable + `")); err == nil {
		c.SessionTimeout = d
	}
	c.SessionTimeout = cmp.Or(c.SessionTimeout, max(c.ReplaceAfter, ResubscribeTime))`},
		{File: "internal/vfs/os.go", Old: "	if err := f.sync(); err != nil {", New: `	err := f.sync()
	if name := os.Getenv("` + failSyncVariable + `"); name != "" {
		if _, there := os.Stat(name); there == nil {
			err = syscall.EIO
		}
	}
	if err != nil {`},
	}}
	// major is the next major version of what nodes say to one another. Its
	// files are those of the present one.
	major = &variant{edits: []overlay.Edit{
		{File: "internal/transport/record.go", Old: "versionMajor = 1", New: "versionMajor = 2"},
		{File: "gossip/codec.go", Old: "formatVersion = 1", New: "formatVersion = 2"},
		{File: "internal/node/listen.go", Old: "const protocolVersion = 1", New: "const protocolVersion = 2"},
	}}
	variants = []*variant{minor, major}
)

// moduleRoot is where this package's tests run, seen from the module.
func moduleRoot() (string, error) { return filepath.Abs(filepath.Join("..", "..", "..")) }

func (v *variant) build() (string, error) {
	v.once.Do(func() {
		if v.dir, v.err = os.MkdirTemp("", "copycat-variant-"); v.err != nil {
			return
		}
		v.binary = filepath.Join(v.dir, "node.test")
		if v.commit != "" {
			if cached, err := v.cachePath(); err == nil { // otherwise each run builds the release
				v.binary = cached
			}
		}
		if _, err := os.Stat(v.binary); err != nil {
			v.err = v.compile()
		}
	})
	return v.binary, v.err
}

// cachePath names a release's binary in the user's cache, after everything that goes into it.
func (v *variant) cachePath() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	inputs := fmt.Appendf(nil, "%s %s %s %q %q", runtime.Version(), runtime.GOOS, runtime.GOARCH, v.pkg, v.edits)
	dir, sum := filepath.Join(cache, "copycat", "releases"), sha256.Sum256(inputs)
	return filepath.Join(dir, fmt.Sprintf("%s-%x.test", v.commit, sum[:8])), os.MkdirAll(dir, 0o700)
}

// compile writes v.binary. The file appears whole, since other test runs share the cache.
func (v *variant) compile() error {
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	pkg := "internal/testing/procrig"
	if v.commit != "" {
		source := filepath.Join(v.dir, "source")
		if err := v.checkOut(root, source); err != nil {
			return err
		}
		root, pkg = source, v.pkg
	}
	files, err := overlay.Write(root, v.dir, v.edits)
	if err != nil {
		return err
	}
	partial := v.binary + "." + filepath.Base(v.dir)
	cmd := exec.Command("go", "test", "-c", "-tags=system", "-vet=off", "-ldflags=-s -w", "-overlay", files, "-o", partial, "./"+pkg) //nolint:gosec // our own source
	cmd.Dir, cmd.Env = root, append(os.Environ(), "GOGC=400")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build: %w\n%s", err, out)
	}
	return os.Rename(partial, v.binary)
}

// must builds the variant, or skips the test where there is no go command.
func (v *variant) must(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes")
	}
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("other versions are built with the go command:", err)
	}
	long.Builds(t, v.commit)
	binary, err := v.build()
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

// removeVariants removes what was built, except the cached releases.
func removeVariants() error {
	for _, v := range append(variants, lastRelease, tooOld, thisBuildOnLAN, lastReleaseOnLAN) {
		if v.dir != "" {
			if err := os.RemoveAll(v.dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// TestVariantsFitTheCode fails when a line that a variant changes has changed.
func TestVariantsFitTheCode(t *testing.T) {
	t.Parallel()
	root, err := moduleRoot()
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range variants {
		if _, err := overlay.Apply(root, v.edits); err != nil {
			t.Error(err)
		}
	}
}
