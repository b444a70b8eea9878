//go:build !race

// Each start reads a log of 64 MiB, which takes seconds under the race detector.

package copycat

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/wal"
)

// TestStartOnAFailingDisk fails each operation of a first start on the disk, one at a time. If
// the node does not start, the error has the cause and the directory, and no file stays
// open. The next start works, also when power fails before.
func TestStartOnAFailingDisk(t *testing.T) {
	t.Parallel()
	errDisk := errors.New("no such luck")
	cfg := testConfig(t, "")
	cfg.CopyCatDataDir = "data"
	for nth, more := int64(1), true; more; nth++ {
		disk, cold, failed := memfs.New(), wal.NewMemCold(), ""
		var ops atomic.Int64
		disk.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			if ops.Add(1) != nth {
				return nil
			}
			failed = fmt.Sprintf("%s %s, operation %d", op, name, nth)
			return errDisk
		})
		cc, err := newNode(cfg, environment{fs: disk, cold: cold})
		more = ops.Load() >= nth
		if err == nil {
			cc.Shutdown()
		} else if !errors.Is(err, errDisk) || !strings.Contains(err.Error(), "data") {
			t.Errorf("%s: %v", failed, err)
		}
		disk.SetFault(nil)
		if open := disk.OpenFiles(); len(open) > 0 {
			t.Errorf("%s: left open: %v", failed, open)
		}
		if cc, err = newNode(cfg, environment{fs: disk.CrashClone(memfs.LoseAll), cold: cold}); err != nil {
			t.Errorf("%s: the next start: %v", failed, err)
			continue
		}
		cc.Shutdown()
	}
}
