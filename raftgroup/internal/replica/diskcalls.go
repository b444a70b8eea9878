package replica

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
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

// onDisk is a replica's view of its node's disk.
type onDisk struct {
	host  *Runtime
	calls *sched.DiskCalls
}

func (g *Replica) onDisk() onDisk { return onDisk{g.host, &g.store.diskCalls} }

func (d onDisk) hasRoom(bytes uint64) bool {
	d.calls.Begin()
	defer d.calls.End()
	return d.host.Snapshots.HasRoom(bytes)
}

func (d onDisk) fits(bytes int64) bool {
	d.calls.Begin()
	defer d.calls.End()
	return d.host.Snapshots.Fits(bytes)
}

func (d onDisk) hasSnapshot(localID uint64, ref snapshot.Ref) bool {
	d.calls.Begin()
	defer d.calls.End()
	return d.host.Snapshots.Has(localID, ref)
}

func (d onDisk) snapshotState(dir snapfiles.Dir, ref snapshot.Ref) (*grouplog.State, error) {
	d.calls.Begin()
	defer d.calls.End()
	return d.host.Files.SnapshotState(dir, ref)
}

func (d onDisk) logHealth() error {
	d.calls.Begin()
	defer d.calls.End()
	return d.host.Log.Health()
}
