package raftgroup

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
)

// transfer is a snapshot on its way from here to another node.
type transfer struct {
	ref SnapshotRef
	to  id.Node
}

// beginTransfer notes a transfer, until end is called.
func (f *snapshotFiles) beginTransfer(t transfer) (end func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	put(&f.sending, t, f.sending[t]+1)
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.sending[t]--; f.sending[t] == 0 {
			delete(f.sending, t)
		}
		if len(f.sending) == 0 {
			f.sending = nil // a node may hold ten thousand replicas
		}
	}
}

// isSendingToAll reports whether a snapshot is on its way to each of some nodes, one at least.
func (f *snapshotFiles) isSendingToAll(ref SnapshotRef, nodes []id.Node) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n id.Node) bool { return f.sending[transfer{ref, n}] == 0 })
}

// awaitsTransfers reports whether a snapshot that is due had better wait, since all other members are
// still fetching a large one from here. They fetch one at a time, so they would skip what is made
// meanwhile, which has then held up its maker and taken the disk from all groups for little.
//
// A member that has the snapshot ends the wait: it would keep more log for it, on a disk of which
// nothing is known here. This replica does keep more, as much as for a member that catches up, and only
// while the next snapshot has room several times over.
func (d *leaderDuties) awaitsTransfers(g *Group) bool {
	newest := g.state.Announced.Ref
	if d.snapshotWanted || uint64(newest.Size) <= g.state.Options.SnapshotBytes {
		return false
	}
	others := slices.DeleteFunc(nodesOf(g.state.Members), func(n id.Node) bool { return n == g.host.cfg.Node })
	return g.files.isSendingToAll(newest, others) && g.mayKeepLog(newest.Index) && g.host.snaps.HasRoom(2*g.tail.reach)
}
