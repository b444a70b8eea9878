package replica

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/snapshot"
)

// These are all the calls of a step that may wait for a disk. Each is counted, so that sched.Pool can tell a worker that
// is blocked from one that waits for a CPU.

func (s *groupStorage) readLog(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	s.diskCalls.Begin()
	defer s.diskCalls.End()
	return s.log.Entries(s.group, lo, hi, maxBytes)
}

func (s *groupStorage) readLogOnce(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	s.diskCalls.Begin()
	defer s.diskCalls.End()
	return s.log.EntriesOnce(s.group, lo, hi, maxBytes)
}

// onDisk is a replica's view of its node's disk. It implements snapkeeper.Disk.
type onDisk struct{ g *Replica }

func (g *Replica) onDisk() onDisk { return onDisk{g} }

func (d onDisk) MayKeepLog(index uint64) bool { return d.g.mayKeepLog(index) }

// SpaceForLog also covers a doubling of the node's whole log, because other groups may keep a long one too.
func (d onDisk) SpaceForLog(size int64) uint64 {
	const snapshots = 4
	return max(snapshots*uint64(size), 2*d.g.host.logBytes(d.g.now))
}

func (d onDisk) FitsWAL(bytes int64) bool { return bytes <= d.g.host.walHeadroom() }

func (d onDisk) HasRoom(bytes uint64) bool {
	d.g.store.diskCalls.Begin()
	defer d.g.store.diskCalls.End()
	return d.g.host.Snapshots.HasRoom(bytes)
}

func (d onDisk) Fits(bytes int64) bool {
	d.g.store.diskCalls.Begin()
	defer d.g.store.diskCalls.End()
	return d.g.host.Snapshots.Fits(bytes)
}

func (d onDisk) hasSnapshot(localID uint64, ref snapshot.Ref) bool {
	d.g.store.diskCalls.Begin()
	defer d.g.store.diskCalls.End()
	return d.g.host.Snapshots.Has(localID, ref)
}

func (d onDisk) snapshotState(dir snapfiles.Dir, ref snapshot.Ref) (*grouplog.State, error) {
	d.g.store.diskCalls.Begin()
	defer d.g.store.diskCalls.End()
	return d.g.host.Files.SnapshotState(dir, ref)
}

func (d onDisk) logHealth() error {
	d.g.store.diskCalls.Begin()
	defer d.g.store.diskCalls.End()
	return d.g.host.Log.Health()
}
