package archive_test

import (
	"errors"
	"io"
	"path"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/wal"
)

func (r *rig) copyTree(from, to *memfs.FS, name string) {
	if entries, err := from.List(name); err == nil {
		r.must(to.MkdirAll(name))
		for _, e := range entries {
			r.copyTree(from, to, path.Join(name, e))
		}
		return
	}
	in, err := from.Open(name)
	r.must(err)
	content, err := io.ReadAll(io.NewSectionReader(in, 0, 1<<40))
	r.must(err)
	r.must(in.Close())
	out, err := to.Create(name)
	r.must(err)
	_, err = out.WriteAt(content, 0)
	r.must(err)
	r.must(out.Close())
}

// copyDisks stops all nodes, and copies their disks. The result puts the copies back.
func (r *rig) copyDisks() (rollBack func()) {
	var copies []*memfs.FS
	for i := range r.Len() {
		r.Stop(i)
		copies = append(copies, r.Disk(i).CrashClone(memfs.KeepAll))
	}
	return func() {
		for i, disk := range copies {
			r.Wipe(i)
			r.copyTree(disk, r.Disk(i), r.Config(i).CopyCatDataDir)
		}
	}
}

// reboot stops the nodes that run, and starts all.
func (r *rig) reboot() {
	for i := range r.Len() {
		r.Stop(i)
	}
	var starts sync.WaitGroup
	for i := range r.Len() {
		starts.Go(func() { r.Restart(i) })
	}
	starts.Wait()
}

// put writes the keys prefix0, prefix1 and so on.
func (r *rig) put(prefix string, n int) {
	r.t.Helper()
	m := r.openMap(r.Node(0), "orders")
	for i := range n {
		_, err := m.Put(r.t.Context(), prefix+strconv.Itoa(i), "v")
		r.must(err)
	}
}

// expectRollbackRestored checks that the latest moment is of the history after a rollback, and that the nodes warn.
func (r *rig) expectRollbackRestored() {
	r.t.Helper()
	r.expectWarning("rollback of the disks")
	name, err := r.restore(r.Node(0), "orders", archive.Point{})
	r.must(err)
	m := r.openMap(r.Node(0), name)
	for key, want := range map[string]error{"kept0": nil, "lost1": kv.ErrNotFound, "new1": nil} {
		if _, err := m.Get(r.t.Context(), key); !errors.Is(err, want) {
			r.t.Errorf("%s: got %v, want %v", key, err, want)
		}
	}
}

// The machines are rolled back to snapshots of their disks, and take writes before an archiver reaches the store.
func TestRolledBackDiskGetsNewBase(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const lostWrites = 5
	for name, c := range map[string]struct {
		nodes, writes int
		onlyBase      bool
		election      bool // both logs end with a new leader's empty entry
	}{
		"shorter log":     {nodes: 1, writes: lostWrites - 2},
		"equal log":       {nodes: 1, writes: lostWrites},
		"longer log":      {nodes: 1, writes: 2 * lostWrites},
		"after a base":    {nodes: 1, writes: 2 * lostWrites, onlyBase: true},
		"same last entry": {nodes: 1, writes: lostWrites, election: true},
		"same base end":   {nodes: 1, writes: lostWrites, election: true, onlyBase: true},
		"three nodes":     {nodes: 3, writes: 2 * lostWrites},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, c.nodes, func(t *testing.T, r *rig) {
				boot := func(prefix string, writes int) {
					r.failRequests(errDown)
					r.reboot()
					r.put(prefix, writes)
					if c.election {
						r.Crash(0)
						r.Restart(0)
					}
					r.store.SetHook(nil)
					time.Sleep(25 * second)
				}
				if c.onlyBase {
					r.failRequests(errDown)
				}
				r.archive(archive.Options{})
				r.put("kept", 1)
				time.Sleep(2 * second)
				rollBack := r.copyDisks()
				boot("lost", lostWrites)
				r.expectNoWarnings()
				rollBack()
				boot("new", c.writes)
				r.expectRollbackRestored()
			})
		})
	}
}

// lastIndex returns the end of a structure's log.
func (r *rig) lastIndex(name string) (group id.Group, index uint64) {
	r.t.Helper()
	n, err := node.Of(r.Node(0))
	r.must(err)
	s, _ := n.Host().GroupStatus(*copycat.NamedID(name))
	return s.Group, s.Applied
}

// After a rollback, the new history's log is compacted up to the last archived index, or beyond it.
func TestRolledBackLogIsCompacted(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, beyond := range map[string]uint64{"exactly": 0, "beyond": 20} {
		t.Run(name, func(t *testing.T) {
			opt := virtual.Options{Nodes: 1, Configure: func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 100 }}
			simulateWith(t, opt, func(t *testing.T, r *rig) {
				r.archive(archive.Options{})
				r.put("kept", 1)
				rollBack := r.copyDisks()
				r.reboot()
				r.put("lost", 5)
				time.Sleep(3 * second)
				group, archived := r.lastIndex("orders")
				rollBack()

				r.failRequests(errDown)
				r.reboot()
				r.put("new", 2)
				n, err := node.Of(r.Node(0))
				r.must(err)
				_, err = n.Host().KeepLog(group, archived+beyond+1)
				r.must(err)
				isCompacted := func() bool {
					_, err := n.Host().ReadLog(t.Context(), group, archived+beyond-1, 0, 1)
					return errors.Is(err, wal.ErrCompacted)
				}
				r.Within(10*time.Minute, "the compaction", func() {
					for !isCompacted() {
						r.put("new", 100)
						time.Sleep(second)
					}
				})
				r.store.SetHook(nil)
				time.Sleep(25 * second)
				r.expectRollbackRestored()
			})
		})
	}
}

// The other nodes have run all along, so the compacted log is no sign of a rollback.
func TestLongOutageOfTheOnlyArchiverIsNoRollback(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	opt := virtual.Options{Nodes: 3, Configure: func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 100 }}
	simulateWith(t, opt, func(t *testing.T, r *rig) {
		stop := r.archiveOn(2, r.store, archive.Options{})
		r.put("old", 1)
		time.Sleep(3 * second)
		group, archived := r.lastIndex("orders")
		stop()
		r.Stop(2)
		isCompacted := func(i int) bool {
			n, err := node.Of(r.Node(i))
			r.must(err)
			_, err = n.Host().ReadLog(t.Context(), group, archived, 0, 1)
			return errors.Is(err, wal.ErrCompacted)
		}
		time.Sleep(10 * time.Minute) // the nodes keep the log for so long
		r.Within(10*time.Minute, "the compaction", func() {
			for !isCompacted(0) || !isCompacted(1) {
				r.put("new", 100)
				time.Sleep(second)
			}
		})
		r.Restart(2)
		r.archiveOn(2, r.store, archive.Options{})
		time.Sleep(25 * second)
		r.expectNoWarnings()
	})
}
