package archive_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// Somebody deletes all objects, or those of one kind. The latest moment soon restores again, and the nodes warn.
func TestLostObjectsAreNoticed(t *testing.T) {
	t.Parallel()
	for name, part := range map[string]string{"all": "", "checkpoints": "/checkpoint/", "rounds": "/round/", "data": "/data/"} {
		t.Run(name, func(t *testing.T) {
			if part != "" {
				long.Only(t)
			}
			simulate(t, 2, func(t *testing.T, r *rig) {
				c := r.counter(r.Node(0), "orders")
				r.archive(archive.Options{})
				r.count(c, 5*second)
				for name := range r.store.Objects() {
					if strings.Contains(name, part) {
						r.must(r.store.Delete(t.Context(), name))
					}
				}
				for range 7 {
					r.count(c, time.Millisecond)
					time.Sleep(10 * second)
				}
				r.expectWarning("earlier moments may be lost")
				r.expectLatest(c)
			})
		})
	}
}

func TestSlowStoreIsReported(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.archive(archive.Options{})
		r.count(c, 2*second)
		r.store.SetHook(func(ctx context.Context, _ memstore.Op, _ string, do func() error) error {
			virtual.Sleep(ctx, 4*second)
			return do()
		})
		r.count(c, 30*second)
		r.expectWarning("too slow")
		r.store.SetHook(nil)
		time.Sleep(140 * second)
		r.expectNoWarnings()
	})
}

func TestShareThatIsNotMounted(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	simulate(t, 1, func(t *testing.T, r *rig) {
		mountPoint := filepath.Join(root, "mnt")
		mount := func(name string) {
			target := filepath.Join(root, name)
			r.must(errors.Join(os.MkdirAll(target, 0o700), os.Symlink(target, mountPoint+".new"), os.Rename(mountPoint+".new", mountPoint)))
		}
		expectBare := func() {
			t.Helper()
			r.expectWarning("has had an archive")
			if entries, err := os.ReadDir(filepath.Join(root, "bare")); len(entries) > 0 || err != nil {
				t.Errorf("the mount point has %v, %v", entries, err)
			}
		}
		expectCurrent := func(name string) {
			t.Helper()
			r.count(r.counter(r.Node(0), "orders"), 5*second)
			time.Sleep(25 * second)
			info, err := verify(t.Context(), archive.Dir(filepath.Join(root, name)), archive.Point{})
			if err != nil || time.Since(info.Began) > 30*second {
				t.Errorf("the latest moment of %s is %v, %v", name, info.Began, err)
			}
			r.expectNoWarnings()
		}
		mount("share")
		defer r.Deploy(func(ctx context.Context, p *virtual.Process) {
			_ = archive.Run(ctx, p.Node, archive.Dir(mountPoint), archive.Options{}) // it ends with the node
		})()
		expectCurrent("share")

		mount("bare")
		r.count(r.counter(r.Node(0), "orders"), 10*second)
		expectBare()
		mount("share")
		expectCurrent("share")

		r.Crash(0)
		mount("bare")
		r.Restart(0)
		time.Sleep(2 * time.Minute)
		expectBare()
		r.must(archive.End(t.Context(), r.Node(0)))
		expectCurrent("bare")
	})
}

func TestLostQuorumDoesNotBlameTheStore(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		r.archiveOn(2, r.store, archive.Options{})
		time.Sleep(5 * second)
		r.Crash(0)
		r.Crash(1)
		time.Sleep(30 * second)
		r.expectWarning("the catalog has no quorum")
		for _, c := range r.Node(2).Status().Conditions {
			text := c.Cause.Error() + c.Remedy
			unreadable := strings.Contains(text, "\n") || strings.Contains(text, copycat.ID{}.String())
			if c.Kind == copycat.ConditionArchiveFailed && (unreadable || strings.Contains(text, "store")) {
				t.Errorf("%q", text)
			}
		}
	})
}
