package snapfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// A snapshot crosses the WAN once for each data center. The delegate there fetches it, and its neighbors wait and then
// fetch it from the delegate. They wait only while the delegate shows progress, so one that is dead or stalled
// costs them a few seconds at most, and then a transfer of their own. In a data center without a member,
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

	// trialTime is how long a new replica measures the delegate's transfer, and then perhaps its own.
	trialTime = 2 * time.Second
	// longTransfer is the delegate's expected time from which a trial is worth its bytes.
	longTransfer = 10 * time.Second
	// outrunFactor is how many times faster than the delegate a trial must be to go on.
	outrunFactor = 4
)

// IsWorthDelegating reports whether a snapshot is large enough to wait for a delegate.
func IsWorthDelegating(ref snapshot.Ref) bool { return ref.Size >= minDelegatedBytes }

// AwaitDelegate asks a delegate to fetch a snapshot, and returns when it has the file or waiting is in vain.
func (st *Store) AwaitDelegate(key id.Group, ref snapshot.Ref, delegate id.Node) {
	st.awaitDelegate(key, ref, delegate, 0)
}

// AwaitOrOutrunDelegate is AwaitDelegate for a new replica, for which a program may be waiting. If the delegate will
// take long, the cause is either the WAN or the delegate itself. So this node tries the holder briefly, and
// completes that transfer if it is much faster. received is what the trial has brought; Fetch finds it.
func (st *Store) AwaitOrOutrunDelegate(dir Dir, ref snapshot.Ref, delegate, holder id.Node) (received int64) {
	rate, pending := st.awaitDelegate(dir.Key, ref, delegate, trialTime)
	if pending && rate*longTransfer.Seconds() < float64(ref.Size) {
		var err error
		began := st.env.Clock.Now()
		received, err = st.fetchFrom(dir, ref, holder, func(from io.Reader) io.Reader {
			return &trialReader{from: from, now: st.env.Clock.Now, began: began, leastRate: outrunFactor * rate}
		})
		pending = err != nil // Fetch reports an error that lasts
	}
	if pending {
		st.AwaitDelegate(dir.Key, ref, delegate)
	}
	return received
}

// awaitDelegate also returns once a delegate has been receiving for limit, unless that is 0. Then pending is true,
// and rate is its bytes a second.
func (st *Store) awaitDelegate(key id.Group, ref snapshot.Ref, delegate id.Node, limit time.Duration) (rate float64, pending bool) {
	env, req := st.env, FetchRequest(key, ref)
	received, progressedAt := uint64(0), env.Clock.Now()
	var first uint64 // the first count that was not zero
	var firstAt time.Time
	for pause := minDelegatePoll; env.Clock.Now().Sub(progressedAt) < delegatePatience; pause = min(2*pause, maxDelegatePoll) {
		var resp grouppb.PrefetchResponse
		err := env.AskWithin(env.Ctx, DelegateTimeout, delegate, wire.MethodPrefetch, req, &resp)
		if errors.Is(err, context.DeadlineExceeded) {
			env.NoteStalled(delegate, env.Clock.Now())
		}
		if err != nil || !resp.Pending {
			return 0, false
		}
		if resp.Received != received {
			received, progressedAt = resp.Received, env.Clock.Now()
			if firstAt.IsZero() {
				first, firstAt = received, progressedAt
			}
			if span := progressedAt.Sub(firstAt); limit > 0 && span >= limit {
				return float64(received-first) / span.Seconds(), true
			}
		}
		if env.Sleep(env.Ctx, pause) != nil {
			return 0, false
		}
	}
	env.NoteStalled(delegate, env.Clock.Now()) // its disk may hang
	return 0, false
}

// trialReader fails if its mean rate is below leastRate at any time after trialTime. Unlike impatientReader it counts
// this node's own pacing, since the delegate is probably paced alike.
type trialReader struct {
	from      io.Reader
	now       func() time.Time
	began     time.Time
	leastRate float64 // bytes a second
	bytes     int64
}

func (r *trialReader) Read(p []byte) (int, error) {
	if took := r.now().Sub(r.began); took >= trialTime && float64(r.bytes) < r.leastRate*took.Seconds() {
		return 0, fmt.Errorf("%w: %d bytes in %s", errSlow, r.bytes, took)
	}
	n, err := r.from.Read(p)
	r.bytes += int64(n)
	return n, err
}

// Received counts the bytes of snapshots that this process has received. It covers all groups, because a
// transfer may be queued behind those of others.
func (st *Store) Received() uint64 { return st.received.Load() }
