package copycatbolt

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
)

// The process that is nearest to the leader would win every conflict. So an update that has lost one claims what it
// has read, and other updates wait before they write any of that. An update that has to wait claims its own reads too.
// The claims queue in the order of the log, so an update waits only for earlier ones, and all regions take turns.
//
// A distant process needs long to join the queue again, and the others would write many times meanwhile. So a contended
// update that commits moves its claim to the end of the queue. The next update of its process adopts that claim, or else
// the process ends it.
//
// Claims affect only progress: every copy still validates each update. They are therefore no part of the replicated
// state. Each process keeps the queue in memory, obeys it before it proposes, and times it with its own clock.

const (
	// minTurn is how long others wait for the first claim in the queue, apart from the time of its function.
	// It covers a few round trips between distant regions.
	minTurn = time.Second
	maxTurn = 30 * time.Second

	maxClaims = 1024
	// claimLifetime removes the claims of crashed processes for which nobody has waited.
	claimLifetime = 10 * time.Minute
)

// claimID is random. All attempts of one update have the same.
type claimID uint64

// claim asks other writers to wait.
type claim struct {
	id        claimID
	turn      time.Duration // zero ends the claim
	reads     readSet
	exclusive bool // all writes wait, also those of Propose
	requeues  bool // the update's commit moves it to the end of the queue, instead of ending it
}

func (c claim) isHitBy(writes []bucketWrite) bool {
	return c.exclusive || slices.ContainsFunc(writes, func(w bucketWrite) bool {
		return w.operation != opSetFill && c.reads.includes(w.bucket, w.key)
	})
}

type queuedClaim struct {
	claim
	session  copycat.SessionID
	place    uint64    // increases along the queue
	noted    time.Time // at its last attempt
	deadline time.Time // zero until a writer finds no earlier claim to wait for
	gone     chan struct{}
	adopted  chan struct{} // set while this process offers the claim to its next update
}

// claimQueue has the claims that this copy has seen in the log. The zero value is empty.
type claimQueue struct {
	mu     sync.Mutex
	claims []*queuedClaim
	places uint64 // given out so far
}

// note adds, renews or ends a claim. A renewed one keeps its place.
func (q *claimQueue) note(c claim, session copycat.SessionID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.noteLocked(c, session)
}

func (q *claimQueue) noteLocked(c claim, session copycat.SessionID) {
	if c.turn == 0 {
		q.dropLocked(func(queued *queuedClaim) bool { return queued.id == c.id })
		return
	}
	now := time.Now()
	q.dropLocked(func(queued *queuedClaim) bool { return now.Sub(queued.noted) > claimLifetime })
	queued := q.findLocked(c.id)
	if queued == nil {
		if len(q.claims) == maxClaims {
			return
		}
		queued = &queuedClaim{place: q.places, gone: make(chan struct{})}
		q.claims, q.places = append(q.claims, queued), q.places+1
	}
	c.reads = c.reads.clone() // or it would keep the whole change in memory
	queued.claim, queued.session, queued.noted, queued.deadline = c, session, now, time.Time{}
}

// noteCommit follows the commit of the claim's update.
func (q *claimQueue) noteCommit(c claim, session copycat.SessionID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.noteLocked(claim{id: c.id}, session); c.requeues {
		q.noteLocked(c, session)
	}
}

func (q *claimQueue) findLocked(id claimID) *queuedClaim {
	if i := slices.IndexFunc(q.claims, func(queued *queuedClaim) bool { return queued.id == id }); i >= 0 {
		return q.claims[i]
	}
	return nil
}

func (q *claimQueue) dropLocked(selected func(*queuedClaim) bool) {
	q.claims = slices.DeleteFunc(q.claims, func(queued *queuedClaim) bool {
		if !selected(queued) {
			return false
		}
		close(queued.gone)
		return true
	})
}

// clear follows a snapshot, which may have skipped the ends of the claims.
func (q *claimQueue) clear() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropLocked(func(*queuedClaim) bool { return true })
}

// placeOf returns the place of a claim, or else the place that it would get now.
func (q *claimQueue) placeOf(id claimID) (place uint64, isQueued bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if queued := q.findLocked(id); queued != nil {
		return queued.place, true
	}
	return q.places, false
}

// hasRival reports whether the writes hit a claim of another process than the one with the given claim.
func (q *claimQueue) hasRival(id claimID, writes []bucketWrite) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	own := q.findLocked(id)
	return own != nil && slices.ContainsFunc(q.claims, func(queued *queuedClaim) bool {
		return queued.session != own.session && queued.isHitBy(writes)
	})
}

// offer lets another update adopt a claim. The channel then closes. It is nil if the claim is not queued.
func (q *claimQueue) offer(id claimID) (adopted <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	queued := q.findLocked(id)
	if queued == nil {
		return nil
	}
	queued.adopted = make(chan struct{})
	return queued.adopted
}

// adopt takes an offered claim that the writes hit.
func (q *claimQueue) adopt(writes []bucketWrite) (id claimID, found bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, queued := range q.claims {
		if queued.adopted != nil && queued.isHitBy(writes) {
			close(queued.adopted)
			queued.adopted = nil
			return queued.id, true
		}
	}
	return 0, false
}

// withdraw ends an offer, and reports whether nobody has taken it.
func (q *claimQueue) withdraw(id claimID, adopted <-chan struct{}) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if isClosed(adopted) {
		return false
	}
	if queued := q.findLocked(id); queued != nil {
		queued.adopted = nil
	}
	return true
}

// blocking returns a channel that closes with the last claim before a place that the writes hit, or nil if there is none.
// Waiting for the last one makes the waiters wake one by one. The deadline is that of the first such claim.
func (q *claimQueue) blocking(place uint64, writes []bucketWrite) (gone <-chan struct{}, deadline time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	blocks := func(queued *queuedClaim) bool { return queued.place < place && queued.isHitBy(writes) }
	for i := slices.IndexFunc(q.claims, blocks); i >= 0; i = slices.IndexFunc(q.claims, blocks) {
		first, now := q.claims[i], time.Now()
		if first.deadline.IsZero() {
			first.deadline = now.Add(first.turn)
		}
		if !now.Before(first.deadline) { // its process has probably crashed, with all its claims
			q.dropLocked(func(queued *queuedClaim) bool { return queued.session == first.session })
			continue
		}
		for _, last := range slices.Backward(q.claims) {
			if blocks(last) {
				return last.gone, first.deadline
			}
		}
	}
	return nil, time.Time{}
}

// await returns when the writes hit no claim before a place.
func (q *claimQueue) await(ctx context.Context, place uint64, writes []bucketWrite) error {
	for {
		gone, deadline := q.blocking(place, writes)
		if gone == nil {
			return nil
		}
		select {
		case <-gone:
		case <-time.After(time.Until(deadline)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// awaitExclusive returns when the exclusive claims that exist now have ended.
func (q *claimQueue) awaitExclusive(ctx context.Context) error {
	place, _ := q.placeOf(0)
	return q.await(ctx, place, nil)
}
