package raftgroup

import (
	"errors"

	"github.com/copycat-replication/copycat/snapshot"
)

// makeRoom lets go of all but the newest snapshot if the next one, of so many bytes or a quarter more,
// will find no room beside them.
func (k *snapshotKeeper) makeRoom(g *Group, size int64) {
	if !g.host.snaps.HasRoom(uint64(size + size/4)) {
		k.dropPrevious(g)
	}
}

// makeRoomAfter lets go of all but the newest snapshot if an error says that another one found no room: the next
// attempt does. It is for others than the group's step.
func (g *Group) makeRoomAfter(err error) {
	if errors.Is(err, snapshot.ErrNoSpace) && g.self != 0 { // a joiner has no steps yet
		g.call(func() { g.snaps.dropPrevious(g) })
	}
}

// dropPrevious lets go of all but the newest snapshot: of the one before, which only those miss who are still
// fetching it, and of files that no frame has come to name. Without the next one, the log would fill the disk
// for good.
func (k *snapshotKeeper) dropPrevious(g *Group) {
	k.previous = SnapshotRef{}
	g.files.setNamed(g.files.names()[0], k.previous) // held, also while the replica waits for that file
	g.files.letGo.Store(true)
	g.host.retainSnapshots(g)
}
