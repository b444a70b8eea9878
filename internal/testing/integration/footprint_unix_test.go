//go:build system && unix

package integration

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/kv"
)

// footprint returns the apparent size of a directory tree and the size of its blocks.
func footprint(dir string) (apparent, allocated int64) {
	_ = filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error {
		var st syscall.Stat_t
		if syscall.Lstat(name, &st) == nil { // the node may have removed it
			apparent, allocated = apparent+st.Size, allocated+st.Blocks*512
		}
		return nil
	})
	return apparent, allocated
}

func TestOneKeyTakesLittleDisk(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "dc")
	check := func(when string) {
		t.Helper()
		apparent, allocated := footprint(cfg.CopyCatDataDir)
		t.Logf("%s: %d bytes apparent, %d allocated", when, apparent, allocated)
		if apparent == 0 || max(apparent, allocated) >= 8e6 {
			t.Errorf("%s: want under 8 MB", when)
		}
	}
	for life := range 3 {
		cc := start(t, cfg)
		m := modelrig.Must(kv.Open[int](patiently(t, time.Minute), cc, "map"))(t)
		modelrig.Must(m.Put(patiently(t, time.Minute), "key", life))(t)
		waitStatus(t, cc, "the ballast", func(copycat.Status) bool {
			_, err := os.Stat(filepath.Join(cfg.CopyCatDataDir, "wal", "ballast.tmp"))
			return err == nil
		})
		check("running")
		cc.Shutdown()
		check("stopped")
	}
}
