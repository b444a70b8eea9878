package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// What tests from outside reach that no user can: things that only a fault or
// another package sets off.

// WireRaft is the first byte of a payload that holds a message of raft's.
const WireRaft = wire.KindRaft

// IsVacant reports whether a node that leaves could go now.
func (h *Host) IsVacant() bool { return h.isVacant() }

// CommitDeleted proposes the end of a structure at its leader.
func (h *Host) CommitDeleted(s id.Structure) error {
	g, ok := h.registry.currentOf(s)
	if !ok {
		return ErrUnknownGroup
	}
	replica.Begin(g, replica.Delete{})
	_, err := inStep(g, func() {}).Await(context.Background(), h.env.Tasks)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// RemoveReplica takes this node's replica of a structure away.
func (h *Host) RemoveReplica(s id.Structure) error {
	g, ok := h.registry.currentOf(s)
	if !ok {
		return ErrUnknownGroup
	}
	if gone, err := h.offline.remove(g, replica.Retire{Ctx: context.Background()}); !gone || err != nil {
		return fmt.Errorf("removed: %v, %w", gone, err)
	}
	return nil
}

// Joins tells how many structures this node is trying to get a replica of.
func (h *Host) Joins() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.joins.joining)
}

// AskStanding has what was a replica here ask its group what it is: its question
// may be answered long after it was asked.
func (h *Host) AskStanding(g *Group) { h.rt.CheckStopped(g.inner(), nil) }

// stepHook is a context that calls f when a Retire request checks it, which is in the step.
type stepHook struct {
	context.Context
	f func()
}

func (c stepHook) Err() error {
	c.f()
	return c.Context.Err()
}

// inStep has f called in a replica's step, by a request that is cancelled and so does nothing else.
func inStep(g *replica.Replica, f func()) *sched.Promise[bool] {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return replica.Begin(g, replica.Retire{Ctx: stepHook{ctx, sync.OnceFunc(f)}})
}

// Occupy has the replicas of a structure here, prepared ones too, stand in a step until
// a channel is closed.
func (h *Host) Occupy(s id.Structure, until <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range h.registry.replicasLocked() {
		if g.Key().Structure == s {
			inStep(g, func() { <-until })
		}
	}
}

// ReadIndex asks this node's replica of a structure up to where the log is committed.
func (h *Host) ReadIndex(ctx context.Context, s id.Structure) (uint64, error) {
	g, ok := h.registry.currentOf(s)
	if !ok {
		return 0, ErrUnknownGroup
	}
	point, err := replica.Ask(ctx, g, replica.Read{Question: &grouppb.ReplicaRequest{}})
	return point.Index, err
}

// Panic has this node's replica of a structure panic in a step.
func (h *Host) Panic(s id.Structure) {
	g, _ := h.registry.currentOf(s)
	inStep(g, func() { panic("a test has it panic") })
}

// DiscardAfter removes a prepared replica, in whose last step f is called first.
func (h *Host) DiscardAfter(token Token, f func()) error {
	h.mu.Lock()
	g := h.registry.prepared[token].group
	h.mu.Unlock()
	_, err := h.offline.remove(g, replica.Retire{Ctx: stepHook{context.Background(), f}})
	return err
}

// Made has a replica hear of a snapshot that a subscription of it has stored.
func (h *Host) Made(s id.Structure, ref SnapshotRef) error {
	g, ok := h.registry.currentOf(s)
	if !ok {
		return ErrUnknownGroup
	}
	at := grouplog.NewState(g.Key(), g.Genesis().Members, g.Genesis().Options)
	at.Index, at.Term = ref.Index+1, ref.Term
	err := g.Source().StoreSnapshot(at, 1, func(io.Writer) error { return nil }, false)
	synctest.Wait()
	return err
}

// OfferBase has a replica hear of a base that a provider has returned.
func (h *Host) OfferBase(s id.Structure) {
	g, _ := h.registry.currentOf(s)
	sub := replica.NewSession(h.env, nil, SubscriptionConfig{})
	g.Post(replica.Attach{Session: sub})
	g.Source().OfferBase(sub.Subscription, nil)
	<-g.Source().Detach(sub.Subscription)
}

// AskToJoin asks this node, which leads, for a ReplicaID under a nonce.
func (h *Host) AskToJoin(s id.Structure, nonce [16]byte) (uint64, error) {
	var resp grouppb.JoinResponse
	other := id.Node{0xff}
	err := h.env.Ask(h.env.Ctx, h.env.Node, wire.MethodJoin, &grouppb.JoinRequest{Structure: s[:], Node: other[:], Nonce: nonce[:]}, &resp)
	return resp.Replica, err
}

// WaitingResponses tells how many messages of a structure's replica wait for its disk.
func (h *Host) WaitingResponses(s id.Structure) int {
	g, _ := h.registry.currentOf(s)
	count := make(chan int)
	inStep(g, func() {
		n := 0
		for _, a := range reflect.ValueOf(g).Elem().FieldByName("disk").FieldByName("appends").Seq2() {
			n += a.Elem().FieldByName("responses").Len()
		}
		count <- n
	})
	return <-count
}

// Unwritten is what counts against Config.MaxUnwritten.
func (h *Host) Unwritten() int64 { return h.rt.Unwritten() }

// Backfill asks the other replicas of a structure for some entries behind the one at an index.
func (h *Host) Backfill(s id.Structure, behind, entries uint64) ([]*raftpb.Entry, error) {
	g, ok := h.registry.currentOf(s)
	if !ok {
		return nil, ErrUnknownGroup
	}
	return g.Source().FetchRange(behind+1, behind+1+entries, 0)
}
