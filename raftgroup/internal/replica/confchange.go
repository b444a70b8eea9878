package replica

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// proposeConf proposes a membership change. Raft turns one that comes while
// another is pending into an empty entry, without an error.
func (d *leaderDuties) proposeConf(g *Replica, cc *raftpb.ConfChangeV2, nonce [16]byte) error {
	cc.Context = grouplog.Marshal(&grouppb.ConfContext{Clock: d.clock(g), Nonce: nonce[:]})
	if err := g.rn.ProposeConfChange(proto.Clone(cc).(*raftpb.ConfChangeV2)); err != nil {
		return err
	}
	d.changeProposedAt = g.now
	return nil
}

// onConfChange gives raft a membership change that the log has, and does what follows.
func (g *Replica) onConfChange(o *grouplog.Outcome) {
	got, err := g.rn.applyConfChanges(g.state.Conf, o.Conf)
	if err != nil {
		g.fail(err)
		return
	}
	g.statusDirty, g.leader.changeProposedAt = true, time.Time{}
	g.followImport()
	ended, replaced := g.replacement.follow(g.state, o.Conf)
	if g.isLeader() {
		g.leader.changeIndex = g.lastIndex
		g.leader.rebalancer.OnMembers(g.now, g.state)
	}
	if replaced {
		ended.report(g, o.Index)
	}
	if g.isLeader() && o.Conf.AsV2().LeaveJoint() {
		g.reads.confirmAgainIfAlone(g)
		g.leader.confirmPending, g.leader.pastJoint = true, g.lastIndex+1
		g.leader.confirmEnd(g)
	}
	if len(g.leader.ready) > 0 {
		g.Post(membershipSettled{})
	}
	if g.isLeader() && len(o.Removed) > 0 && !o.Conf.AsV2().LeaveJoint() {
		g.Post(memberRemoved{}) // raft takes the next change once it knows that this one is applied
	}
	if g.isLeader() {
		for _, m := range o.Removed {
			g.prompts.notifyRemoved(g, m.Replica, m.Node)
		}
	}
	level := slog.LevelInfo
	if o.Index <= g.rn.startCommit {
		level = slog.LevelDebug
	}
	g.log.Log(context.Background(), level, "membership changed", "index", o.Index, "voters", got.GetVoters(), "learners", got.GetLearners(), "outgoing", got.GetVotersOutgoing())
}

// replacement is a joint change under way that puts one voter in another's place.
type replacement struct {
	old, by         id.Replica
	oldNode, byNode id.Node
	isDemotion      bool // the old voter stays as a learner
}

// report emits the event for a replacement that has ended at an index, on one of the group's nodes.
func (r *replacement) report(g *Replica, index uint64) {
	kind, isReporter := api.EventReplicaReplaced, g.isLeader()
	if r.isDemotion {
		kind, isReporter = api.EventVoteMoved, r.by == g.self && index > g.rn.startCommit
	}
	if isReporter {
		g.emit(api.Event{Kind: kind, Replica: r.old, Node: r.oldNode, ByNode: r.byNode})
	}
}

func (r *replacement) isIdle() bool { return *r == replacement{} }

// follow takes an applied membership change, and returns the replacement that it ends, if any. Every replica
// follows: another leader may end a joint change than has begun it.
func (r *replacement) follow(st *grouplog.State, cc *raftpb.ConfChangeV2) (ended replacement, ok bool) {
	ended, *r = *r, replacement{}
	if !grouplog.IsJoint(st.Conf) {
		return ended, ended.old != 0 && ended.by != 0
	}
	for _, c := range cc.GetChanges() {
		switch member := id.Replica(c.GetNodeId()); c.GetType() {
		case raftpb.ConfChangeAddNode:
			r.by, r.byNode = member, st.Members[member]
		case raftpb.ConfChangeRemoveNode:
			r.old, r.oldNode, r.isDemotion = member, st.Members[member], false
		case raftpb.ConfChangeAddLearnerNode:
			if r.old == 0 && slices.Contains(st.Conf.GetVotersOutgoing(), uint64(member)) {
				r.old, r.oldNode, r.isDemotion = member, st.Members[member], true
			}
		}
	}
	return replacement{}, false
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
func (ri *readIndex) confirmChange(g *Replica, done func(error)) {
	behind := g.leader.changeIndex
	if behind > 0 && g.state.Index > behind {
		done(nil)
		return
	}
	if behind == 0 || len(ri.confirmations) >= maxConfirmations {
		done(fmt.Errorf("group %s: %w: too early, or too many questions", g.key, api.ErrBusy))
		return
	}
	if g.lastIndex == behind {
		if err := g.rn.Propose(nil); err != nil {
			done(fmt.Errorf("group %s: propose: %w", g.key, err))
			return
		}
	}
	term := g.rn.term()
	ri.confirmations = append(ri.confirmations, &leadConfirmation{until: g.now.Add(g.host.CallTimeout), index: behind + 1, done: func(err error) {
		if err == nil && g.rn.term() != term {
			err = fmt.Errorf("group %s: %w: it was not, for a while", g.key, api.ErrNotLeader)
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
func (d *leaderDuties) confirmEnd(g *Replica) {
	if !d.confirmPending {
		return
	}
	switch behind := d.changeIndex; {
	case g.state.Index > behind:
		d.confirmPending = false
	case g.lastIndex == behind:
		g.rn.proposeEmpty(g.log) // refused while the lead is handed over
	}
}

// A membership change takes effect at a replica when that knows it to be committed, and only a leader
// says so. If the leader is lost just then, the replica with the longest log may take itself for a learner, or
// know that it is removed, while the others still count on its vote, and do not get it with their shorter logs.
// Nobody would ever lead. So where a pre-vote is refused, both sides tell each other up to which entry they have
// applied the log, and with which membership. Who has that entry, and another membership, commits it.
// A learner, whom nobody asks for a vote, tells the voters when it has had no leader for long. TiKV's raft-rs
// has the commit index in its votes, for the same reason.
//
// That is safe: the entry is committed, and a log that has it has all before it, too (Ongaro, 2014, section 3.5).

// tellMembership tells another replica what is applied here.
func (g *Replica) tellMembership(to id.Replica) {
	applied := &raftpb.SnapshotMetadata{Index: new(g.state.Index), Term: new(g.state.Term), ConfState: g.state.Conf}
	payload, err := proto.MarshalOptions{}.MarshalAppend(binary.AppendUvarint([]byte{wire.KindMembership}, g.rn.term()), applied)
	if err != nil {
		g.log.Debug("membership not told", "to", uint64(to), "error", err)
		return
	}
	g.tellReplica(to, payload)
}

// toldMembership is the membership that another replica has applied.
type toldMembership wire.ToldMembership

// handle commits what another replica has applied, if that changes the membership: else it would
// only begin this replica's election time-out anew.
func (told toldMembership) handle(g *Replica) {
	if !g.mayStep() || told.Applied.GetTerm() == 0 {
		return
	}
	st, index := g.rn.BasicStatus(), told.Applied.GetIndex()
	if index <= st.GetCommit() || index > g.lastIndex || g.state.Conf.Equivalent(told.Applied.GetConfState()) == nil {
		return
	}
	// An append without entries, so that raft itself looks whether its log has that one. It is from nobody,
	// who gets the answer. And it brings the sender's term: a leader of an earlier one may lack what is committed,
	// and would take this replica's commit index for a part of its own log.
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(raft.None), To: new(uint64(g.self)), Term: new(max(told.Term, st.GetTerm())),
		Index: new(index), LogTerm: new(told.Applied.GetTerm()), Commit: new(index),
	}
	if err := g.rn.Step(m); err != nil {
		g.log.Debug("raft refused a commit", "index", index, "error", err)
	}
}

// votes reports whether a replica is a voter, or was before the change that is under way.
func votes(conf *raftpb.ConfState, r uint64) bool {
	return slices.Contains(conf.GetVoters(), r) || slices.Contains(conf.GetVotersOutgoing(), r)
}

// memberReplicas lists all voters and learners, old and new, in order: a replay
// must not depend on map order.
func memberReplicas(cs *raftpb.ConfState) []id.Replica {
	var out []id.Replica
	for _, list := range [][]uint64{cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing(), cs.GetLearnersNext()} {
		for _, r := range list {
			out = append(out, id.Replica(r))
		}
	}
	return out
}
