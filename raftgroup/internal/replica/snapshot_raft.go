package replica

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// This file passes snapshots between the keeper and Raft, whose messages carry only a reference to the file.

// heldOffer is Raft's snapshot message, while its file is fetched and then while Raft takes it.
type heldOffer struct {
	message *raftpb.Message
	ref     snapshot.Ref    // set with state
	state   *grouplog.State // nil until the file is here and verified
}

// offerSnapshot makes ref what raft sends to followers that need one.
func (g *Replica) offerSnapshot(ref snapshot.Ref, s *grouplog.State) {
	g.newestSnapshot.Store(&ref)
	g.statusDirty = true
	g.sizeTail(ref.Size)
	g.store.offer = &raftpb.Snapshot{
		Data:     grouplog.Marshal(&grouppb.SnapshotOffer{Ref: grouplog.EncodeRef(ref), Holder: g.host.Node[:]}),
		Metadata: &raftpb.SnapshotMetadata{Index: new(ref.Index), Term: new(ref.Term), ConfState: s.Conf},
	}
}

// onSnapshotOffer holds raft's snapshot message back until the file that it
// refers to is here and verified: raft must not believe in a state that this
// replica cannot show.
func (g *Replica) onSnapshotOffer(m *raftpb.Message, from id.Node) {
	ref, holder, err := wire.DecodeOffer(m)
	if err != nil {
		g.host.WarnPeer(g.log, from, "malformed snapshot offer", "from", m.GetFrom(), "error", err)
		return
	}
	if ref.Index <= g.state.Index {
		g.stepSnapshot(m) // nothing to install; raft answers with where it is
		return
	}
	actions := g.snaps.Offered(g.snapshotFacts(), ref, holder)
	if g.snaps.IsOffered(ref) {
		g.offer = &heldOffer{message: m}
	}
	g.carryOut(actions)
}

// onOfferFetched passes the held message to Raft, if its file has arrived and matches it.
func (g *Replica) onOfferFetched(r snapshotFetched) {
	m, err := g.offer.message, r.err
	g.offer = nil
	defer g.carryOut(g.snaps.OfferFetched())
	if !g.isRunning() {
		return
	}
	if err == nil && g.health.IsStalled() {
		err = g.lastError // Raft would take it, and the append could not be made. The file stays for the next offer.
	}
	if err == nil {
		err = wire.CheckOffer(m, r.state)
	}
	if err != nil {
		g.host.WarnPeer(g.log, r.Holder, "offered snapshot not taken", "snapshot", r.Ref.Index, "error", err)
		g.carryOut(g.snaps.OfferFailed(r.Ref, err))
		g.tellReplica(id.Replica(m.GetFrom()), []byte{wire.KindSnapshotReport}) // or the leader's Raft waits forever
		return
	}
	g.offer = &heldOffer{m, r.Ref, r.state}
	g.stepSnapshot(m)
	g.drainReady()
	g.offer = nil
}

func (g *Replica) stepSnapshot(m *raftpb.Message) {
	if err := g.rn.Step(m); err != nil {
		g.log.Debug("snapshot refused", "error", err)
	}
}

// installUpdate turns the snapshot that raft accepted into the frame that
// makes it so: snapshot, log restarting after it, hard state, all in one.
func (g *Replica) installUpdate(a *pendingAppend, snap *raftpb.Snapshot) error {
	if g.offer == nil || g.offer.state == nil || g.offer.ref.Index != snap.GetMetadata().GetIndex() {
		return fmt.Errorf("%w: raft accepted snapshot %d, which was not fetched", api.ErrGroupFailed, snap.GetMetadata().GetIndex())
	}
	a.install, a.ref = g.offer.state, g.offer.ref
	g.record.Snapshot, g.record.Previous = grouplog.EncodeRef(a.ref), nil
	a.updates[0].Meta = wire.EncodeReplica(g.record, g.genesis)
	a.updates[0].Compact = &wal.Mark{Index: a.ref.Index, Term: a.ref.Term}
	g.carryOut(g.snaps.Installing(a.ref))
	g.disk.hardDirty = true
	if len(a.updates[0].Entries) == 0 {
		g.lastIndex = a.ref.Index
	}
	return nil
}

// onSnapshotFrame runs when a frame that names a snapshot is durable. After an offered snapshot, the applied
// state jumps, and the subscriptions follow.
func (g *Replica) onSnapshotFrame(a *pendingAppend) {
	g.reclaim.onAdopted(g)
	if a.install == nil {
		g.log.Info("snapshot held", "index", a.ref.Index, "commits", a.ref.Commits, "bytes", a.ref.Size)
		g.offerSnapshot(a.ref, a.adopt)
		g.carryOut(g.snaps.Adopted(a.ref))
		return
	}
	g.state = a.install
	followReadDelay(g)
	g.log.Info("snapshot installed", "index", a.ref.Index, "commits", a.ref.Commits)
	g.offerSnapshot(a.ref, a.install)
	g.carryOut(g.snaps.Installed(a.ref))
	g.sessions.reconcileAll(g)
	g.cursor.publish(g.state.Index)
	g.sessions.notify()
}
