package kv

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

const (
	// The pause after a conflict is random, below a bound that doubles.
	firstBackoff, maxBackoff = time.Millisecond, 250 * time.Millisecond
	// A transaction is starving after this many conflicts and this much time, and then reserves what it reads.
	starvingConflicts, starvingTime = 4, 250 * time.Millisecond
	// A reservation lasts this long plus twice the duration of the last attempt.
	minReservation = time.Second
	// A put overtakes a reservation at once if its key expires within this time.
	expiryMargin = 250 * time.Millisecond
)

// retrier makes one transaction progress. It first retries after random pauses, then reserves the spans that
// the transaction has read, and at last reserves the whole map and pauses expiry.
type retrier struct {
	store   *store
	began   time.Time
	backoff time.Duration

	conflicts int    // since the start, and later since the first reservation
	ticket    uint64 // 0 until the transaction has reserved or waited
	reserved  bool
	until     time.Time // when the reservation runs out, at the earliest
	spans     []*kvpb.SpanCondition
}

// prepare waits or reserves before the next attempt. last is the attempt that failed, and took its duration.
func (r *retrier) prepare(ctx context.Context, last *kvpb.Command, conflict bool, took time.Duration) error {
	if conflict {
		r.conflicts++
	}
	if conflict && r.overtaken() { // the same may happen each time, so it must not keep its priority
		*r = retrier{store: r.store, began: time.Now(), backoff: r.backoff}
	}
	starving := r.ticket != 0 || r.conflicts >= starvingConflicts && time.Since(r.began) >= starvingTime
	if starving {
		return r.reserve(ctx, last, took)
	}
	r.backoff = min(max(2*r.backoff, firstBackoff), maxBackoff)
	if pace.Sleep(ctx, rand.N(r.backoff)) != nil {
		return ctx.Err()
	}
	return nil
}

// overtaken reports whether the reservation has ended before its time.
func (r *retrier) overtaken() (gone bool) {
	if r.reserved && time.Now().Before(r.until) {
		_ = r.store.handle.View(func() { gone = r.store.state.ReservationEnd(r.ticket) == nil }) // a stopped handle fails the next attempt
	}
	return gone
}

func (r *retrier) reserve(ctx context.Context, last *kvpb.Command, took time.Duration) error {
	r.remember(last)
	reservation := &kvpb.Reservation{Spans: r.spans, Expires: int64(minReservation + 2*took)}
	if r.reserved && r.conflicts >= starvingConflicts { // it reads other keys each time, or they expire
		reservation.Spans, reservation.PauseExpiry = []*kvpb.SpanCondition{{}}, true
	}
	r.until = time.Now().Add(time.Duration(reservation.Expires))
	out, err := r.store.attempt(ctx, &kvpb.Command{Ticket: r.ticket, Reserve: reservation})
	switch {
	case err == nil && !r.reserved:
		r.ticket, r.reserved, r.conflicts = out.Ticket, true, 0
	case errors.Is(err, copycat.ErrOutcomeUnknown): // that is the reservation's: the transaction has had no effect
		return cmp.Or(ctx.Err(), r.store.handle.Err())
	}
	return err
}

// remember adds what an attempt has read to the spans to reserve. Too many become one that covers them.
func (r *retrier) remember(cmd *kvpb.Command) {
	for _, k := range cmd.Keys {
		r.spans = append(r.spans, &kvpb.SpanCondition{Start: k.Key, End: []byte(Key(string(k.Key)).End)})
	}
	for _, s := range cmd.Spans {
		r.spans = append(r.spans, &kvpb.SpanCondition{Start: s.Start, End: s.End})
	}
	compare := func(a, b *kvpb.SpanCondition) int {
		return cmp.Or(slices.Compare(a.Start, b.Start), slices.Compare(a.End, b.End))
	}
	slices.SortFunc(r.spans, compare)
	r.spans = slices.CompactFunc(r.spans, func(a, b *kvpb.SpanCondition) bool { return compare(a, b) == 0 })
	if len(r.spans) <= kvstate.MaxReservedSpans {
		return
	}
	hull := *r.spans[0]
	for _, s := range r.spans {
		if len(hull.End) > 0 && (len(s.End) == 0 || slices.Compare(s.End, hull.End) > 0) {
			hull.End = s.End
		}
	}
	r.spans = []*kvpb.SpanCondition{&hull}
}

// release ends the reservation of a transaction that has not committed.
func (r *retrier) release(ctx context.Context) {
	if r.reserved {
		r.store.release(ctx, r.ticket)
	}
}

// release ends a ticket's reservation in the background. If that fails, the reservation runs out.
func (s *store) release(ctx context.Context, ticket uint64) {
	s.handle.Finish(ctx, func(ctx context.Context) { _, _ = s.handle.ProposeAs(ctx, base.V2, &kvpb.Command{Ticket: ticket}) })
}

// awaitTurn waits for the end of the reservation that has refused a command, and returns that outcome. An urgent
// command waits for half of its time at most, and then overtakes. took is the duration of the refused attempt.
func (s *store) awaitTurn(ctx context.Context, cmd *kvpb.Command, refused kvstate.Outcome, took time.Duration) (kvstate.Outcome, error) {
	var ended <-chan struct{}
	if err := s.handle.View(func() { ended = s.state.ReservationEnd(refused.Refusal.Number) }); err != nil || ended == nil {
		return refused, err
	}
	if refused.Urgency.Ticket == 0 {
		return refused, s.handle.Await(ctx, ended)
	}
	waiting, cancel := context.WithTimeout(ctx, (refused.Urgency.Left-expiryMargin)/2-took)
	defer cancel()
	if err := s.handle.Await(waiting, ended); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		return refused, err
	}
	overtaking := *cmd
	overtaking.Ticket = refused.Urgency.Ticket
	out, err := s.attempt(ctx, &overtaking)
	if out.Applied && cmd.Ticket != 0 {
		s.release(ctx, cmd.Ticket)
	}
	out.Ticket = refused.Ticket
	return out, err
}
