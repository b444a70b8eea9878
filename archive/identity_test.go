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
	long.Medium(t)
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
	long.Medium(t)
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

// A node that has never seen the share begins an archive of its own under the bare mount point.
func TestFirstStartWithoutTheShare(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const path, warning = "/mnt/archive", "different archives in \"/mnt/archive\""
	t.Run("new node", func(t *testing.T) {
		simulate(t, 2, func(t *testing.T, r *rig) {
			for i := range 2 {
				r.archiveOn(i, archive.Mounted{Store: r.store, Path: path}, archive.Options{})
			}
			time.Sleep(20 * second)
			r.expectNoWarnings()
			joined := r.Add(nil)
			r.Restart(joined)
			r.archiveOn(joined, archive.Mounted{Store: new(memstore.Store), Path: path}, archive.Options{})
			time.Sleep(10 * second)
			r.expectWarning(warning)
		})
	})
	t.Run("new cluster", func(t *testing.T) {
		simulate(t, 2, func(t *testing.T, r *rig) {
			for i := range 2 {
				r.archiveOn(i, archive.Mounted{Store: new(memstore.Store), Path: path}, archive.Options{})
			}
			time.Sleep(10 * second)
			r.expectWarning(warning)
		})
	})
	t.Run("two archives on purpose", func(t *testing.T) {
		simulate(t, 2, func(t *testing.T, r *rig) {
			r.archiveOn(0, archive.Mounted{Store: r.store, Path: path}, archive.Options{})
			r.archiveOn(1, archive.Mounted{Store: new(memstore.Store), Path: "/mnt/second"}, archive.Options{})
			time.Sleep(30 * second)
			r.expectNoWarnings()
		})
	})
}

// A new cluster begins an archive under the bare mount point, and then the share is mounted over it.
func TestShareIsMountedOverNewArchive(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	root := t.TempDir()
	simulate(t, 2, func(t *testing.T, r *rig) {
		mountPoint := filepath.Join(root, "mnt")
		for i := range 2 {
			r.archiveOn(i, archive.Dir(mountPoint), archive.Options{})
		}
		time.Sleep(10 * second)
		r.must(errors.Join(os.Rename(mountPoint, filepath.Join(root, "hidden")), os.Mkdir(mountPoint, 0o700)))
		time.Sleep(65 * second)
		r.expectWarning("has had an archive")
	})
}

// The only node that sees the real store fails. The archive of the others does not make up for it.
func TestAnotherArchiveDoesNotHideAStaleOne(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		other := new(memstore.Store)
		r.archiveOn(0, other, archive.Options{})
		r.archiveOn(1, other, archive.Options{})
		stop := r.archiveOn(2, r.store, archive.Options{})
		time.Sleep(5 * second)
		r.Crash(2)
		stop()
		for _, wait := range []time.Duration{40 * second, 11 * time.Minute} {
			time.Sleep(wait)
			for i := range 2 {
				if r.warning(i, copycat.ConditionArchiveLagging) == "" {
					t.Errorf("node %d does not warn after %v", i, wait)
				}
			}
		}

		// The node returns with the others' store, which completes a move.
		r.Restart(2)
		r.archiveOn(2, other, archive.Options{})
		time.Sleep(10 * second)
		r.expectNoWarnings()
		r.Crash(2)
		time.Sleep(40 * second)
		r.expectNoWarnings()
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
