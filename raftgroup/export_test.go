package raftgroup

import (
	"context"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// What tests from outside reach that no user can: things that only a fault or
// another package sets off.

// WireRaft is the first byte of a payload that holds a message of raft's.
const WireRaft = wireRaft

// IsVacant reports whether a node that leaves could go now.
func (h *Host) IsVacant() bool { return h.isVacant() }

// CommitDeleted proposes the end of a structure at its leader.
func (h *Host) CommitDeleted(s id.Structure) error {
	g, ok := h.Group(s)
	if !ok {
		return ErrUnknownGroup
	}
	_, err := inStep(context.Background(), g, func(reply func(struct{}, error)) {
		reply(struct{}{}, g.proposeRecord(grouplog.KindDeleted, &grouppb.Deleted{}))
	})
	return err
}

// RemoveReplica takes this node's replica of a structure away.
func (h *Host) RemoveReplica(s id.Structure) error {
	g, ok := h.Group(s)
	if !ok {
		return ErrUnknownGroup
	}
	if gone, err := h.remove(context.Background(), g, nil); !gone || err != nil {
		return fmt.Errorf("removed: %v, %w", gone, err)
	}
	return nil
}

// Joins tells how many structures this node is trying to get a replica of.
func (h *Host) Joins() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.joining)
}

// StickJoint begins a joint change at the leader of a structure that makes
// learners of two voters, and at once the transfer of the lead to a third:
// while that is under way, raft drops the proposal that leaves the joint
// membership.
func (h *Host) StickJoint(s id.Structure, demoted [2]id.Replica, to id.Replica) error {
	g, ok := h.Group(s)
	if !ok {
		return ErrUnknownGroup
	}
	_, err := inStep(context.Background(), g, func(reply func(struct{}, error)) {
		cc := &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{
			planner.SingleChange(raftpb.ConfChangeAddLearnerNode, demoted[0]), planner.SingleChange(raftpb.ConfChangeAddLearnerNode, demoted[1]),
		}}
		err := g.proposeConf(cc, [16]byte{})
		g.rn.TransferLeader(uint64(to))
		reply(struct{}{}, err)
	})
	return err
}

// AskStanding has what was a replica here ask its group what it is: its question
// may be answered long after it was asked.
func (h *Host) AskStanding(g *Group) { h.askStanding(g, g.named(g.self), dispute{}, nil) }

// Occupy has the replicas of a structure here, prepared ones too, stand in a step until
// a channel is closed.
func (h *Host) Occupy(s id.Structure, until <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range h.replicasLocked() {
		if g.key.Structure == s {
			g.call(func() { <-until })
		}
	}
}

// ReadIndex asks this node's replica of a structure up to where the log is committed.
func (h *Host) ReadIndex(ctx context.Context, s id.Structure) (uint64, error) {
	g, ok := h.Group(s)
	if !ok {
		return 0, ErrUnknownGroup
	}
	return inStep(ctx, g, g.readStep)
}

// Panic has this node's replica of a structure panic in a step.
func (h *Host) Panic(s id.Structure) {
	g, _ := h.Group(s)
	g.call(func() { panic("a test has it panic") })
}

// PanicBehind has this node's replica of a structure panic while it applies a record, which
// stands in the log right behind what subscriptions propose at this moment.
func (h *Host) PanicBehind(s id.Structure) {
	g, _ := h.Group(s)
	g.call(func() {
		g.takeInboxes()
		g.propose()
		abandon := func(nonce [16]byte) protoMessage { return &grouppb.IntentAbandon{Nonce: nonce[:]} }
		g.commitRecord(grouplog.KindIntentAbandon, abandon, func(grouplog.Outcome, error) { panic("a test has it panic") })
	})
}

// DiscardAfter removes a prepared replica, in whose last step f is called first.
func (h *Host) DiscardAfter(token Token, f func()) error {
	h.mu.Lock()
	g := h.prepared[token].group
	h.mu.Unlock()
	_, err := h.remove(context.Background(), g, func() bool { f(); return false })
	return err
}

// HeldState tells whether this node's replica of a structure, which rests, holds the state
// that only an active replica needs, and that of a leader. Nothing may step it meanwhile.
func (h *Host) HeldState(s id.Structure) (active, leader bool) {
	g, ok := h.Group(s)
	return ok && g.activeState != nil, ok && g.leaderState != nil
}

// Made has a replica hear of a snapshot that a subscription of it has stored.
func (h *Host) Made(s id.Structure, ref SnapshotRef) error {
	g, ok := h.Group(s)
	if !ok {
		return ErrUnknownGroup
	}
	_, err := inStep(h.ctx, g, func(reply func(struct{}, error)) {
		g.files.pin(ref) // as writeSnapshot does
		g.snaps.onMade(g, ref)
		reply(struct{}{}, nil)
	})
	return err
}

// OfferBase has a replica hear of a base that a provider has returned.
func (h *Host) OfferBase(s id.Structure) {
	g, _ := h.Group(s)
	newSubscription(h, SubscriptionConfig{}.withDefaults()).offerBase(g, nil)
}

// AskToJoin asks this node, which leads, for a ReplicaID under a nonce.
func (h *Host) AskToJoin(s id.Structure, nonce [16]byte) (uint64, error) {
	var resp grouppb.JoinResponse
	other := id.Node{0xff}
	err := h.ask(h.ctx, h.cfg.Node, methodJoin, &grouppb.JoinRequest{Structure: s[:], Node: other[:], Nonce: nonce[:]}, &resp)
	return resp.Replica, err
}

// WaitingResponses tells how many messages of a structure's replica wait for its disk.
func (h *Host) WaitingResponses(s id.Structure) int {
	g, _ := h.Group(s)
	count := make(chan int)
	g.call(func() {
		n := 0
		for _, a := range g.appends {
			n += len(a.responses)
		}
		count <- n
	})
	return <-count
}

// Unwritten is what counts against Config.MaxUnwritten.
func (h *Host) Unwritten() int64 { return h.unwritten.Load() }

// Backfill asks the other replicas of a structure for some entries behind the one at an index.
func (h *Host) Backfill(s id.Structure, behind, entries uint64) ([]*raftpb.Entry, error) {
	g, ok := h.Group(s)
	if !ok {
		return nil, ErrUnknownGroup
	}
	return h.fetchRange(g, behind+1, behind+1+entries, 0)
}
