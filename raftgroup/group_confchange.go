package raftgroup

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// proposeConf proposes a membership change. Raft turns one that comes while
// another is pending into an empty entry, without an error.
func (g *Group) proposeConf(cc *raftpb.ConfChangeV2, nonce [16]byte) error {
	ctx := grouppb.ConfContext{Clock: g.clock(), Nonce: nonce[:]}
	data, err := ctx.Marshal()
	if err != nil {
		return err
	}
	cc.Context = data
	if err := g.rn.ProposeConfChange(proto.Clone(cc).(*raftpb.ConfChangeV2)); err != nil {
		return err
	}
	g.leader.changeProposedAt = g.now
	return nil
}

// onConfChange gives raft a membership change that the log has, and does what follows.
func (g *Group) onConfChange(o *grouplog.Outcome) {
	got := g.rn.ApplyConfChange(o.Conf)
	if got.Equivalent(g.state.Conf) != nil {
		g.fail(fmt.Errorf("%w: membership of raft %v and of the log %v differ", ErrGroupFailed, got, g.state.Conf))
		return
	}
	g.statusDirty, g.leader.changeProposedAt = true, time.Time{}
	g.noteMembers(o)
	if g.isLeader() && o.Conf.AsV2().LeaveJoint() {
		g.confirmAgainIfAlone()
		g.leader.confirmPending = true
		g.confirmEnd()
	}
	if g.isLeader() && len(o.Removed) > 0 && !o.Conf.AsV2().LeaveJoint() {
		g.call(func() { g.leader.rebalancer.removeNext(g) }) // raft takes the next change once it knows that this one is applied
	}
	g.notifyAllRemoved(o)
	level := slog.LevelInfo
	if o.Index <= g.toldIndex {
		level = slog.LevelDebug
	}
	g.log.Log(context.Background(), level, "membership changed", "index", o.Index, "voters", got.GetVoters(), "learners", got.GetLearners(), "outgoing", got.GetVotersOutgoing())
}

// replacement is a joint change under way that puts one voter in another's place.
type replacement struct {
	old, by         id.Replica
	oldNode, byNode id.Node
}

// noteMembers reports a membership change, by the leader. It is called before
// the change is forgotten, and by every replica: another one may end a joint
// change than has begun it.
func (g *Group) noteMembers(o *grouplog.Outcome) {
	ended := g.replacement
	g.replacement = replacement{}
	if grouplog.IsJoint(g.state.Conf) {
		for _, c := range o.Conf.GetChanges() {
			r := id.Replica(c.GetNodeId())
			switch c.GetType() {
			case raftpb.ConfChangeAddNode:
				g.replacement.by, g.replacement.byNode = r, g.state.Members[r]
			case raftpb.ConfChangeRemoveNode:
				g.replacement.old, g.replacement.oldNode = r, g.state.Members[r]
			}
		}
	}
	if !g.isLeader() {
		return
	}
	g.leader.changeIndex = g.lastIndex
	g.leader.rebalancer.onMembers(g)
	if grouplog.IsJoint(g.state.Conf) {
		return
	}
	if ended.old != 0 && ended.by != 0 {
		g.emit(Event{Kind: EventReplicaReplaced, Replica: ended.old, Node: ended.oldNode, By: ended.by, ByNode: ended.byNode})
	}
}

// confirmChange calls done, in a step, once a majority of the voters has on disk
// that the newest membership change is over, or with an error. Until then the
// replicas that it has removed may be needed: what commits is kept in memory until
// the next write, so that voters which crash may go on amid the joint change, and
// then need a majority of the voters of before it too.
//
// An entry that this leader has proposed after it has applied the change travels
// with a commit index that covers the change, and each voter writes the two
// together. So the change is safe once such an entry is committed. If there is
// none, an empty one is proposed.
func (g *Group) confirmChange(done func(error)) {
	behind := g.leader.changeIndex
	if behind > 0 && g.state.Index > behind {
		done(nil)
		return
	}
	if behind == 0 || len(g.confirmations) >= maxConfirmations {
		done(fmt.Errorf("group %s: %w: too early, or too many questions", g.key, ErrBusy))
		return
	}
	if g.lastIndex == behind {
		if err := g.rn.Propose(nil); err != nil {
			done(fmt.Errorf("group %s: propose: %w", g.key, err))
			return
		}
	}
	term := g.term()
	g.confirmations = append(g.confirmations, &leadConfirmation{until: g.now.Add(g.host.cfg.CallTimeout), index: behind + 1, done: func(err error) {
		if err == nil && g.term() != term {
			err = fmt.Errorf("group %s: %w: it was not, for a while", g.key, ErrNotLeader)
		}
		done(err)
	}})
}

// confirmEnd has a majority of the voters write that a joint change is over, though
// nothing else may be proposed for long, and nobody may ask. If all of them crashed
// before that, they would go on amid the change, and need a majority of the voters
// of before it: of those the one that was replaced is lost, and another one may be
// by then. A leader that has taken over needs no such entry: its first one travels with
// the commit index that it knows; if it does not know of the end, it finds it here.
func (g *Group) confirmEnd() {
	if !g.leader.confirmPending {
		return
	}
	switch behind := g.leader.changeIndex; {
	case g.state.Index > behind:
		g.leader.confirmPending = false
	case g.lastIndex == behind:
		if err := g.rn.Propose(nil); err != nil { // while the lead is handed over
			g.log.Debug("end of a membership change not confirmed, will try again", "error", err)
		}
	}
}
