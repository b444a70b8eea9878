package snapfiles

import (
	"context"
	"errors"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// A snapshot crosses the WAN once for each data center. The delegate there fetches it, and its neighbors wait and then
// fetch it from the delegate. They wait only while the delegate shows progress, so one that is dead, stalled or of an
// older release costs them a few seconds at most, and then a transfer of their own. In a data center without a member,
// the first node that has asked for a replica is the delegate.

const (
	// minDelegatedBytes is the size from which a snapshot is worth waiting for.
	minDelegatedBytes = 64 << 10
	// DelegateTimeout bounds one question to the delegate, which is in the same data center.
	DelegateTimeout = time.Second
	// delegatePatience is how long the delegate may receive nothing. Its transfer takes some round trips to begin.
	delegatePatience = 3 * time.Second
	// The pause between two questions doubles from minDelegatePoll to maxDelegatePoll.
	minDelegatePoll, maxDelegatePoll = 10 * time.Millisecond, 250 * time.Millisecond
)

// IsWorthDelegating reports whether a snapshot is large enough to wait for a delegate.
func IsWorthDelegating(ref snapshot.Ref) bool { return ref.Size >= minDelegatedBytes }

// AwaitDelegate asks a delegate to fetch a snapshot, and returns when it has the file or waiting is in vain.
func (st *Store) AwaitDelegate(key id.Group, ref snapshot.Ref, delegate id.Node) {
	env, req := st.env, FetchRequest(key, ref)
	received, progressedAt := uint64(0), env.Clock.Now()
	for pause := minDelegatePoll; env.Clock.Now().Sub(progressedAt) < delegatePatience; pause = min(2*pause, maxDelegatePoll) {
		var resp grouppb.PrefetchResponse
		err := env.AskWithin(env.Ctx, DelegateTimeout, delegate, wire.MethodPrefetch, req, &resp)
		if errors.Is(err, context.DeadlineExceeded) {
			env.NoteStalled(delegate, env.Clock.Now())
		}
		if err != nil || !resp.Pending || env.Sleep(env.Ctx, pause) != nil {
			return
		}
		if resp.Received != received {
			received, progressedAt = resp.Received, env.Clock.Now()
		}
	}
	env.NoteStalled(delegate, env.Clock.Now()) // its disk may hang
}

// Received counts the bytes of snapshots that this process has received. It covers all groups, because a
// transfer may be queued behind those of others.
func (st *Store) Received() uint64 { return st.received.Load() }
