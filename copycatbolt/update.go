package copycatbolt

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// Update runs write as one serializable transaction, and returns when its writes are committed and the local file has them.
// write runs in this process only, and only its effects are replicated. So it may read the clock or differ between versions.
//
// If another transaction changes what write has read, write runs again. So it must have no effect outside tx, except
// through tx.OnCommit, which runs once before Update returns. Without a conflict, Update takes one commit.
//
// An error of write aborts the transaction and is returned as it is. A panic passes to the caller. Both rest on data that
// was current during the call, and so does a function that writes nothing. That costs a linearizable read.
//
// Updates that conflict take turns, so an update can wait for another one that has read what it writes. A function that
// takes over 250 ms makes others wait only after its third conflict, and for at most 30 s at a time.
//
// After copycat.ErrOutcomeUnknown, the transaction may have taken effect, so read before you repeat it. After any other
// error it has not. Those are:
//
//   - copycat.ErrProposalTooLarge, if the written keys and values and the keys read by Get exceed Config.MaxProposalBytes.
//   - ErrConflict together with the error of ctx, if ctx ends between attempts.
//   - ErrOldVersion, and a *copycat.UpgradeError while a node of release 0.15 has the structure.
//   - Those of copycat.Subscription.Propose and copycat.Keeper.Get.
func (db *Database) Update(ctx context.Context, write func(tx *Tx) error) error {
	if write == nil {
		return fmt.Errorf("%w: Update needs a function", copycat.ErrInvalidOptions)
	}
	return (&updater{db: db, write: write}).finish(ctx)
}

const (
	// A slow function claims nothing until it has had slowConflicts, because others would wait for it.
	slowFunction, slowConflicts = 250 * time.Millisecond, 3
	// After exclusiveConflicts an update stops all writes. It reads other keys each time, or conflicts with Propose.
	exclusiveConflicts = 8
	// maxOffer bounds how long a claim waits for the next update of its process.
	maxOffer = 50 * time.Millisecond
)

// updater makes the attempts of one Update.
type updater struct {
	db          *Database
	write       func(*Tx) error
	isMigration bool

	id        claimID
	conflicts int
	mayClaim  bool          // the log may have a claim that has not ended
	offerFor  time.Duration // how long the next update may adopt that claim, after a commit
	isCurrent bool          // the file has all that was committed before the call
}

// attempt is one run of the function.
type attempt struct {
	err      error // the function's
	panicked bool
	onCommit []func()
	took     time.Duration

	reads  readSet
	sum    readSum
	writes []bucketWrite
}

func (u *updater) finish(ctx context.Context) error {
	u.id = claimID(rand.Uint64())
	defer u.endClaim()
	for {
		a, isFinal, err := u.try(ctx)
		switch {
		case err != nil:
			return u.explain(ctx, err)
		case isFinal && a.err != nil:
			return a.err
		case isFinal:
			callAll(a.onCommit)
			return nil
		}
	}
}

func (u *updater) try(ctx context.Context) (a *attempt, isFinal bool, err error) {
	if err := ctx.Err(); err != nil {
		return nil, false, err
	}
	if a, err = u.run(); err != nil {
		return nil, false, err
	}
	if a.err != nil || len(a.writes) == 0 {
		isFinal, err = u.confirm(ctx, a)
	} else {
		isFinal, err = u.commit(ctx, a)
	}
	return a, isFinal, err
}

func (u *updater) explain(ctx context.Context, err error) error {
	gaveUp := ctx.Err() != nil && errors.Is(err, ctx.Err()) && !errors.Is(err, copycat.ErrOutcomeUnknown)
	switch {
	case errors.Is(err, copycat.ErrProposalTooLarge):
		return fmt.Errorf("the transaction is too large, so split it or raise Config.MaxProposalBytes: %w", err)
	case gaveUp && (u.conflicts > 0 || u.mayClaim):
		return fmt.Errorf("%w: %w", ErrConflict, err)
	}
	return err
}

// run calls the function on the local file. Its writes stay in memory, so it holds up no other transaction.
func (u *updater) run() (*attempt, error) {
	a, began := &attempt{}, time.Now()
	err := u.db.replica.store.view(func(stored *bolt.Tx) error {
		tx := newTx(newOverlay(stored), recording)
		defer tx.end()
		if err := catchCorruption(func() error { return checkVersion(u.db.replica.options.version, tx.Version()) }); err != nil {
			return err
		}
		tx.overlay.keep()
		if a.panicked, a.err = u.call(tx); tx.overlay.hasMetCorruption() {
			return a.err
		}
		a.onCommit, a.writes = tx.onCommit, tx.writes
		return catchCorruption(func() error {
			a.reads = tx.reads().clone()
			tx.overlay.rollBack()
			a.sum = a.reads.sum(tx.overlay)
			return nil
		})
	})
	a.took = time.Since(began)
	return a, err
}

// call lets a panic pass only on current data. On old data the function may miss a bucket that another process has created.
func (u *updater) call(tx *Tx) (panicked bool, err error) {
	if u.isCurrent {
		return false, tx.run(u.write)
	}
	panicked = true
	err = tx.runRecovering(func(tx *Tx) error {
		err := u.write(tx)
		panicked = false
		return err
	})
	return panicked, err
}

// confirm reports whether an attempt that commits nothing has read current data.
func (u *updater) confirm(ctx context.Context, a *attempt) (isConfirmed bool, err error) {
	if u.isCurrent {
		return true, nil
	}
	if err := u.db.await(ctx, copycat.Linearizable); err != nil {
		return false, err
	}
	u.isCurrent = true
	err = u.db.replica.store.read(func(stored *bolt.Tx) error {
		isConfirmed = !a.panicked && a.reads.sum(newOverlay(stored)) == a.sum
		return nil
	})
	return isConfirmed, err
}

// commit proposes an attempt, unless an earlier claim forbids it. If it has not committed, it returns when the next one is due.
//
// After a conflict the next attempt is due at once, because it may write other keys. Updates that have all tried to create
// one bucket would otherwise take turns, although none of them creates it again.
func (u *updater) commit(ctx context.Context, a *attempt) (isCommitted bool, err error) {
	queue := &u.db.replica.queue
	if !u.mayClaim {
		if id, found := queue.adopt(a.writes); found {
			u.id, u.mayClaim = id, true
		}
	}
	claim := u.claimOf(a)
	place, isQueued := queue.placeOf(u.id)
	blocker, _ := queue.blocking(place, a.writes)
	if takesTurns := claim.turn > 0; blocker == nil || !takesTurns {
		return u.propose(ctx, claim, a)
	}
	if !isQueued {
		if err := u.joinQueue(ctx, claim); err != nil {
			return false, err
		}
	}
	place, _ = queue.placeOf(u.id)
	return false, queue.await(ctx, place, a.writes)
}

func (u *updater) claimOf(a *attempt) claim {
	c := claim{id: u.id, reads: a.reads, turn: minTurn + 2*a.took}
	c.exclusive = u.isMigration || u.conflicts >= exclusiveConflicts
	wouldDelayOthers := a.took > slowFunction && u.conflicts < slowConflicts && !u.isMigration
	if wouldDelayOthers || c.turn > maxTurn {
		c.turn = 0
	}
	if isOrdinary := !c.exclusive && a.took <= slowFunction; isOrdinary && u.mayClaim {
		c.requeues = u.conflicts > 0 || u.db.replica.queue.hasRival(u.id, a.writes)
	}
	return c
}

func (u *updater) propose(ctx context.Context, c claim, a *attempt) (isCommitted bool, err error) {
	if !slices.ContainsFunc(a.writes, bucketWrite.mayGrow) {
		ctx = copycat.UseDiskReserve(ctx)
	}
	began := time.Now()
	o, err := u.db.proposeEnvelope(ctx, encodeUpdate(c, a.sum, a.writes))
	if errors.Is(err, copycat.ErrNoResult) { // the change is committed, but every copy may have rejected it
		err = fmt.Errorf("%w: %w", copycat.ErrOutcomeUnknown, err)
	}
	if err != nil {
		u.mayClaim = u.mayClaim || errors.Is(err, copycat.ErrOutcomeUnknown)
		return false, err
	}
	if o.rejection == nil {
		u.mayClaim, u.offerFor = c.requeues, min(time.Since(began), maxOffer) // a later update can as well join the queue anew
		return true, nil
	}
	u.conflicts++
	u.mayClaim, u.isCurrent = c.turn > 0, true
	return false, nil
}

func (u *updater) joinQueue(ctx context.Context, c claim) error {
	u.mayClaim = true
	_, err := u.db.proposeEnvelope(copycat.UseDiskReserve(ctx), encodeClaim(c))
	if errors.Is(err, copycat.ErrOutcomeUnknown) || errors.Is(err, copycat.ErrNoResult) { // only the claim's, so the update may go on
		return nil
	}
	u.isCurrent = u.isCurrent || err == nil
	return err
}

// endClaim spares others the wait for a claim that no update uses. It does not delay the caller: the store counts its
// goroutine as a user, so Close waits for it.
func (u *updater) endClaim() {
	if !u.mayClaim {
		return
	}
	s, queue := u.db.replica.store, &u.db.replica.queue
	f, err := s.acquire()
	if err != nil {
		return
	}
	adopted := queue.offer(u.id)
	go func() {
		defer s.release(f)
		select {
		case <-adopted:
		case <-time.After(u.offerFor):
		}
		if !queue.withdraw(u.id, adopted) {
			return
		}
		ctx, cancel := context.WithTimeout(copycat.UseDiskReserve(s.life), minTurn)
		defer cancel()
		_, _ = u.db.proposeEnvelope(ctx, encodeClaim(claim{id: u.id})) // after a failure, the claim's turn runs out
	}()
}
