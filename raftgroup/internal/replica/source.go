package replica

import (
	"context"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/sys/largebuf"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/snapshot"
)

// source is a replica as its subscriptions see it. Its methods run outside the step.
type source struct{ g *Replica }

// Source returns the replica as subscriptions see it.
func (g *Replica) Source() subscription.Source { return source{g} }

func (s source) Status() *api.GroupStatus                       { return s.g.status.Load() }
func (s source) Key() id.Group                                  { return s.g.key }
func (s source) Applied() uint64                                { return s.g.cursor.visible() }
func (s source) Committed() uint64                              { return s.g.cursor.applied.Load() }
func (s source) FirstIndex() (uint64, error)                    { return s.g.store.FirstIndex() }
func (s source) SnapshotIndex() uint64                          { return s.g.Snapshot().Index }
func (s source) OpenSnapshot() (*subscription.LoadPoint, error) { return s.g.host.loadPoint(s.g) }
func (s source) NoteError(err error)                            { s.g.Post(providerFailed{err}) }

func (s source) Log(once bool) grouplog.EntryReader {
	if once {
		return onceReader{s.g.store}
	}
	return s.g.store
}

func (s source) BorrowEntries(lo, hi, maxBytes uint64, borrowed *largebuf.Set) []*raftpb.Entry {
	return s.g.store.log.BorrowEntries(s.g.store.group, lo, hi, maxBytes, borrowed)
}

func (s source) Share(at *grouplog.State) { s.g.store.sharing.Pass(at, s.Status().Subscriptions) }

func (s source) FetchRange(first, end, term uint64) ([]*raftpb.Entry, error) {
	return s.g.host.fetchRange(s.g, first, end, term)
}

func (s source) Refetch(ref snapshot.Ref, cause error) { s.g.Post(Refetch{Ref: ref, Cause: cause}) }

func (s source) OfferBase(sub *subscription.Subscription, data []byte) bool {
	return s.g.Post(baseOffered{sub, data})
}

func (s source) Detach(sub *subscription.Subscription) <-chan struct{} {
	done := make(chan struct{})
	if !s.g.Post(detachRequest{sub, done}) {
		close(done)
	}
	return done
}

func (s source) StoreSnapshot(at *grouplog.State, maker uint64, write func(io.Writer) error, paced bool) error {
	g := s.g
	ref, err := g.host.Files.WriteSnapshot(g.Dir(), at, maker, write, paced)
	if errors.Is(err, fault.ErrPartialSnapshot) {
		return err
	}
	if err != nil {
		g.makeRoomAfter(err)
		g.Post(snapshotFailed{at.Index})
		return err
	}
	g.Post(snapshotMade{Ref: ref})
	return nil
}

func (s source) RaiseLevel(ctx context.Context, sub *subscription.Subscription, want grouplog.Level) *api.UpgradeError {
	blocked, _ := Ask(ctx, s.g, levelQuery{sub, want}) // the caller repeats it
	return blocked
}

func (s source) CloseSession(ctx context.Context, session uint64) (bool, error) {
	ended, err := Ask(ctx, s.g, closeRequest{session})
	if ended {
		err = s.g.cursor.awaitVisible(ctx, s.g.host.Env, s.g.cursor.applied.Load())
	}
	return ended && err == nil, err
}

// closeRequest has a session of any node closed. The answer says whether it has ended.
type closeRequest struct{ session uint64 }

func (r closeRequest) serve(g *Replica, reply func(bool, error)) {
	if !g.isRunning() {
		reply(false, nil)
		return
	}
	switch live := g.state.Sessions.Live[r.session]; {
	case live == nil:
		reply(true, nil)
	case live.TTL > 0:
		reply(false, fmt.Errorf("%w: the session has a TTL, so its owner must learn of its end first", api.ErrInvalidOptions))
	default:
		g.ending.close(r.session)
		g.ending.retryClosing(g)
		reply(false, nil)
	}
}

// providerFailed shows a fault of user code in the status.
type providerFailed struct{ err error }

func (r providerFailed) handle(g *Replica) {
	if !g.health.HasFailed() {
		g.noteError(r.err)
	}
}

// baseOffered brings the initial state from a subscription's provider.
type baseOffered struct {
	from *subscription.Subscription
	data []byte
}

func (r baseOffered) handle(g *Replica) {
	sub := g.sessions.of(r.from)
	if sub == nil { // the subscription may be another replica's by now
		r.from.WantBase()
		return
	}
	sub.base, sub.baseReady, sub.basing = r.data, true, retry.Backoff{}
	if g.rn != nil { // else it waits for its snapshot, and then a tick does it
		g.sessions.tickSessions(g)
	}
}

// detachRequest takes a subscription that has ended off the replica.
type detachRequest struct {
	sub  *subscription.Subscription
	done chan<- struct{}
}

func (r detachRequest) handle(g *Replica) {
	defer close(r.done)
	if sub := g.sessions.of(r.sub); sub != nil {
		g.sessions.detach(g, sub)
	}
}

// snapshotFailed reports that the snapshot requested at an index could not be stored.
type snapshotFailed struct{ request uint64 }

func (r snapshotFailed) handle(g *Replica) { g.leader.requests.Failed(r.request) }

// QuorumFull implements subscription.Source.
func (s source) QuorumFull() bool { return s.g.health.IsQuorumFull() }
