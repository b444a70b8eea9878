package hosttest_test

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
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// What tests from outside reach that no user can: things that only a fault or
// another package sets off.

// field returns a private field of a struct, so that the product needs no accessor for tests.
func field[T, S any](of *S, name string) T {
	f := reflect.ValueOf(of).Elem().FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem().Interface().(T)
}

func runtimeOf(h *raftgroup.Host) *replica.Runtime { return field[*replica.Runtime](h, "rt") }

func replicaOf(h *raftgroup.Host, s id.Structure) (*replica.Replica, bool) {
	g, ok := h.Group(s)
	return (*replica.Replica)(g), ok
}

// commitDeleted proposes the end of a structure at its leader.
func commitDeleted(h *raftgroup.Host, s id.Structure) error {
	g, ok := replicaOf(h, s)
	if !ok {
		return api.ErrUnknownGroup
	}
	replica.Begin(g, replica.Delete{})
	_, err := inStep(g, func() {}).Await(context.Background(), runtimeOf(h).Tasks)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// removeReplica takes this node's replica of a structure away.
func removeReplica(h *raftgroup.Host, s id.Structure) error {
	g, ok := replicaOf(h, s)
	if !ok {
		return api.ErrUnknownGroup
	}
	if gone, err := field[replica.Registry](runtimeOf(h), "registry").Remove(g); !gone || err != nil {
		return fmt.Errorf("removed: %v, %w", gone, err)
	}
	return nil
}

// askStanding has what was a replica here ask its group what it is: its question
// may be answered long after it was asked.
func askStanding(h *raftgroup.Host, g *raftgroup.Group) {
	runtimeOf(h).CheckStopped((*replica.Replica)(g), nil)
}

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

// occupy has the replicas of a structure here, prepared ones too, stand in a step until
// a channel is closed.
func occupy(h *raftgroup.Host, s id.Structure, until <-chan struct{}) {
	for _, g := range h.Replicas() {
		if g.Key().Structure == s {
			inStep((*replica.Replica)(g), func() { <-until })
		}
	}
}

// readIndex asks this node's replica of a structure up to where the log is committed.
func readIndex(h *raftgroup.Host, ctx context.Context, s id.Structure) (uint64, error) {
	g, ok := replicaOf(h, s)
	if !ok {
		return 0, api.ErrUnknownGroup
	}
	point, err := replica.Ask(ctx, g, replica.Read{Question: &grouppb.ReplicaRequest{}})
	return point.Index, err
}

// panicInStep has this node's replica of a structure panic in a step.
func panicInStep(h *raftgroup.Host, s id.Structure) {
	g, _ := replicaOf(h, s)
	inStep(g, func() { panic("a test has it panic") })
}

// discardAfter removes a prepared replica, in whose last step f is called first.
func discardAfter(h *raftgroup.Host, token api.Token, f func()) error {
	return h.DiscardPrepared(stepHook{context.Background(), f}, token)
}

// snapshotMade has a replica hear of a snapshot that a subscription of it has stored.
func snapshotMade(h *raftgroup.Host, s id.Structure, ref snapshot.Ref) error {
	g, ok := replicaOf(h, s)
	if !ok {
		return api.ErrUnknownGroup
	}
	at := grouplog.NewState(g.Key(), g.Genesis().Members, g.Genesis().Options)
	at.Index, at.Term = ref.Index+1, ref.Term
	err := g.Source().StoreSnapshot(at, 1, func(io.Writer) error { return nil }, false)
	synctest.Wait()
	return err
}

// offerBase has a replica hear of a base that a provider has returned.
func offerBase(h *raftgroup.Host, s id.Structure) {
	g, _ := replicaOf(h, s)
	sub := replica.NewSession(runtimeOf(h).Env, nil, api.SubscriptionConfig{})
	g.Post(replica.Attach{Session: sub})
	g.Source().OfferBase(sub.Subscription, nil)
	<-g.Source().Detach(sub.Subscription)
}

// askToJoin asks this node, which leads, for a ReplicaID under a nonce.
func askToJoin(h *raftgroup.Host, s id.Structure, nonce [16]byte) (uint64, error) {
	var resp grouppb.JoinResponse
	other := id.Node{0xff}
	err := runtimeOf(h).Ask(runtimeOf(h).Ctx, runtimeOf(h).Node, wire.MethodJoin, &grouppb.JoinRequest{Structure: s[:], Node: other[:], Nonce: nonce[:]}, &resp)
	return resp.Replica, err
}

// waitingResponses tells how many messages of a structure's replica wait for its disk.
func waitingResponses(h *raftgroup.Host, s id.Structure) int {
	g, _ := replicaOf(h, s)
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

// askBackfill asks the other replicas of a structure for some entries behind the one at an index.
func askBackfill(h *raftgroup.Host, s id.Structure, behind, entries uint64) ([]*raftpb.Entry, error) {
	g, ok := replicaOf(h, s)
	if !ok {
		return nil, api.ErrUnknownGroup
	}
	return g.Source().FetchRange(behind+1, behind+1+entries, 0)
}
