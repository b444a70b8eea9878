package subscription

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

// deliverer is a subscription's way through the committed log: it says what to
// hand out next, and never waits itself. The subscription's goroutine drives
// it, or a simulation does.
type deliverer struct {
	delivery   *delivery
	group      Source // whose log it walks
	cursor     grouplog.Cursor
	ready      [][]byte          // to be handed out next
	readyFrom  grouplog.Delivery // what ready was, when its entry was read
	rendezvous *rendezvous       // the outstanding nil: nothing follows before it is served
	switched   bool              // to another replica's log, and nothing was read there yet
	backfill   *backfill         // what is missing before that log begins is on its way; nil: it is not
	pauses     int               // since it last moved
	aloneUpTo  uint64            // see ReadEntries
	borrowed   largebuf.Set      // of the entries that were read last
}

// step is what a deliverer wants its driver to do.
type step uint8

const (
	stepDeliver step = iota + 1 // hand out the commit, or the nil
	stepWait                    // until the subscription is notified, or the nil is served
	stepPause                   // something failed and was reported: try again in a while
	stepAsk                     // ask the provider whether the consumer holds something
	stepSample                  // ask it only for its result before any delivery, and ignore a failure
	stepEnd                     // all is delivered
)

// next says what to do; with stepDeliver, what to hand out.
func (d *deliverer) next() ([]byte, step) {
	st := d.poll()
	if st != stepDeliver || d.rendezvous != nil {
		return nil, st
	}
	p := d.ready[0]
	d.ready[0] = nil
	d.ready = d.ready[1:]
	return p, st
}

// poll says what to do; with stepDeliver, ready has something, or a nil is due: rendezvous.
func (d *deliverer) poll() step {
	if d.rendezvous != nil {
		if !isClosed(d.rendezvous.done) {
			return stepWait
		}
		if d.rendezvous.failed {
			return d.end()
		}
		if d.rendezvous.rewind != nil {
			d.noteReplaced(d.rendezvous.rewind)
			d.seek(d.rendezvous.rewind) // delivery follows what the consumer has got
		}
		d.aloneUpTo = d.index() + 2*d.rendezvous.missed
		d.rendezvous = nil
	}
	for len(d.ready) == 0 {
		d.noteHandedOver()
		st := d.advance()
		if d.pauses++; st != stepPause {
			d.pauses = 0
		}
		if st == 0 {
			continue
		}
		if (st == stepWait && !d.awaitsRelease() || d.pauses >= strandedTries) && d.delivery.isStranded() {
			return d.end()
		}
		return st
	}
	return stepDeliver
}

// advance moves over one entry, or to another place. 0: go on.
func (d *deliverer) advance() step {
	dl := d.delivery
	if d.drained() {
		return d.end()
	}
	switch now := dl.source(); {
	case now == nil: // the replica was removed; another one is being made
		return stepWait
	case d.group == nil:
		return d.jump(now, true)
	case now != d.group:
		// Another replica has taken the place of the one before. The log is the
		// same, and so is the cursor's place in it, if this replica's begins before.
		d.group, d.cursor.Prefetched, d.switched, d.backfill = now, nil, true, nil
	}
	d.cursor.Session, d.cursor.ConsumerHolds = dl.session.Load(), dl.holdsState.Load()
	d.applyShare()
	if dl.machine != nil && dl.machine.checkReplay() {
		if dl.leaving() {
			return d.end()
		}
		return stepWait
	}
	e, ok, err := d.cursor.Next(d, d.group.Applied())
	switch {
	case errors.Is(err, wal.ErrCompacted):
		return d.crossGap()
	case errors.Is(err, wal.ErrDamage) && d.group.Status().Snapshot.Index > d.cursor.State.Index:
		// The entry is being fetched from another replica; a snapshot is here.
		return d.jump(d.group, false)
	case err != nil && dl.endOnKeyError(err):
		return d.end()
	case err != nil:
		dl.report(fmt.Errorf("group %s: delivery after %d: %w", d.group.Key(), d.cursor.State.Index, err))
		return stepPause
	case !ok:
		if dl.catchingUpFrom.Swap(0) != 0 {
			dl.obstacles.loads.Store(0)
			dl.wakeSource() // it may have kept the log for this
		}
		return stepWait
	}
	d.switched = false
	d.group.Share(d.cursor.State)
	dl.deliveredIndex.Store(d.cursor.State.Index)
	dl.evidence.claim.noteCursor(&d.cursor)
	if e.Kind == grouplog.DeliverBase {
		dl.evidence.noteStored(e.Base) // first: a machine that resumes skips the base
	}
	if dl.machine != nil {
		dl.machine.enter(d.cursor.State, &e, d.cursor.Session)
	}
	switch e.Kind {
	case grouplog.DeliverPayloads:
		d.ready, d.readyFrom = e.Payloads, e
	case grouplog.DeliverBase:
		return d.beginBaseLoad(&rendezvous{bytes: e.Base, state: d.cursor.State})
	case grouplog.DeliverMake:
		return d.beginMake(&rendezvous{})
	}
	if e.Invited != 0 && e.Invited == d.cursor.Session {
		if inv := dl.invitation.Load(); inv.isOpenAt(d.index(), dl.env.Clock.Now()) {
			return d.beginMake(&rendezvous{invitation: inv})
		}
	}
	return 0
}

// beginMake makes a snapshot due at the cursor's position.
func (d *deliverer) beginMake(r *rendezvous) step {
	at, err := d.cursor.State.Clone()
	if err != nil {
		d.delivery.report(err)
		return 0
	}
	r.make, r.state, r.maker = true, at, d.cursor.Session
	s := snapshots{d.delivery.link}
	if cause := s.knownRefusal(at); cause != nil {
		s.refusePartial(r, cause)
		return 0
	}
	return d.beginRendezvous(r)
}

// index is that of the entry that delivery has come to.
func (d *deliverer) index() uint64 {
	if d.cursor.State == nil {
		return 0
	}
	return d.cursor.State.Index
}

// drained reports whether a subscription that ends has been handed all that it
// is to be handed.
func (d *deliverer) drained() bool {
	at := d.delivery.drainAt.Load()
	return at > 0 && d.index()+1 >= at
}

// end ends delivery, and says so if something is missing.
func (d *deliverer) end() step {
	dl := d.delivery
	var commits uint64
	if d.cursor.State != nil {
		commits = d.cursor.State.Commits
	}
	if owed, come := dl.owed.Load(), d.index(); come < owed {
		dl.errs.end(fmt.Errorf("structure %s: %w: the last is entry %d, delivery ended at %d", dl.cfg.Structure, api.ErrUndelivered, owed, come))
	} else if last := dl.lastCommit.Load(); commits < last {
		dl.errs.end(fmt.Errorf("structure %s: %w: %d of the %d before its deletion", dl.cfg.Structure, api.ErrUndelivered, commits, last))
	}
	return stepEnd
}

// beginRendezvous makes a nil due.
func (d *deliverer) beginRendezvous(r *rendezvous) step {
	r.done, r.sent, r.asked = make(chan struct{}), make(chan struct{}), make(chan struct{})
	d.rendezvous = r
	d.delivery.setDue(r)
	return stepDeliver
}

// jump puts the cursor where delivery can go on from: behind the newest
// snapshot held, or at the beginning of the log. At the start of a
// subscription, a snapshot of zero bytes holds nothing and gives no nil, unless
// the consumer holds something: that has to go. Only its provider can tell.
func (d *deliverer) jump(g Source, start bool) step {
	dl := d.delivery
	d.cursor.ConsumerHolds = dl.holdsState.Load()
	at, err := g.OpenSnapshot()
	if err != nil {
		dl.report(fmt.Errorf("group %s: load snapshot: %w", g.Key(), err))
		return stepPause
	}
	// An encrypted snapshot is never empty. If it was truncated to nothing, the load reports that.
	empty := at.Reader == nil || at.Reader.UserSize() == 0 && (!dl.isKeyed() || !at.State.BaseSet)
	resumes := dl.machine != nil && at.Reader != nil && dl.machine.resumesAfter(at.State)
	if resumes {
		_, _, _ = snapshots{dl.link}.plaintext(at) // it loads nothing, and so would not learn the structure's kind
	}
	if at.Reader != nil {
		snapshots{dl.link}.closeReader(at.Reader) // see rendezvous.newest
	}
	switch {
	case start && empty && !dl.providerAsked.Load():
		return stepAsk
	case start && !dl.providerAsked.Load() && !dl.evidence.isTrusted():
		return stepSample
	case !start && (at.Reader == nil || at.State.Index <= d.index()):
		// The log that is missing was let go of by the frame of a newer snapshot, of which the
		// replica's step has not heard yet that it is durable. The consumer must not go back.
		return stepPause
	}
	d.group, d.cursor.Cipher, d.cursor.Lends = g, dl.newCipher(), dl.machine != nil && dl.machine.borrows
	if at.Reader == nil || resumes {
		d.seek(at.State)
		return 0
	}
	if start && empty && !d.cursor.ConsumerHolds {
		d.seek(at.State)
		if dl.machine != nil {
			dl.machine.jumped(at.State)
		}
		return 0
	}
	dl.catchingUpFrom.Store(at.State.Index)
	dl.obstacles.loads.Add(1)
	return d.beginRendezvous(&rendezvous{newest: true, rewind: at.State})
}

// noteReplaced logs and counts the changes that a running subscriber has missed by loading a snapshot.
func (d *deliverer) noteReplaced(loaded *grouplog.State) {
	dl, before := d.delivery, d.cursor.State
	isProxy := dl.machine != nil && dl.machine.proxy
	if before == nil || loaded.Commits <= before.Commits || isProxy {
		return
	}
	if dl.cfg.Passive { // the catalog, which no program reads
		return
	}
	missed := loaded.Commits - before.Commits
	dl.env.ReplacedChanges.Add(missed)
	dl.env.Logger.Warn("a snapshot has replaced changes for a subscriber that fell behind",
		"structure", dl.cfg.Structure.String(), "changes", missed, "first", before.Commits+1)
}

// seek puts the cursor behind another entry.
func (d *deliverer) seek(at *grouplog.State) {
	d.cursor.Reset(at)
	d.delivery.deliveredIndex.Store(at.Index)
}

// releaseRendezvous lets go of an outstanding nil when the host shuts down, if a snapshot
// is to be loaded: no file can be read after that. If it is being served, that is waited
// for, unless user code runs there. Any other nil can still be served.
func (d *deliverer) releaseRendezvous() {
	r := d.rendezvous
	if r == nil || !r.newest {
		return
	}
	dl := d.delivery
	dl.mu.Lock()
	outstanding := dl.due == r
	if outstanding {
		dl.due = nil
	}
	dl.mu.Unlock()
	if !outstanding {
		select {
		case <-r.done:
		case <-r.asked:
		}
	}
}

// drive hands out until there is nothing more, the host shuts down, or delivery parks.
func (dl *delivery) drive(d *deliverer) (parked bool) {
	for {
		st := d.poll()
		if st != stepDeliver && dl.machine != nil {
			dl.machine.caughtUp(d)
		}
		ok := true
		switch st {
		case stepDeliver:
			if len(d.ready) > 0 {
				dl.busy.Store(true)
			}
			ok = dl.deliverReady(d)
		case stepWait:
			if d.rendezvous != nil {
				ok = dl.awaitConsumer(d.rendezvous)
				break
			}
			if dl.idle(d); dl.park(d) {
				return true
			}
			ok = dl.awaitNews()
		case stepPause:
			ok = dl.pause(baseRetry)
		case stepAsk, stepSample:
			data, err, going := dl.askProvider()
			if err != nil && st == stepAsk {
				dl.report(fmt.Errorf("structure %s: %w", dl.cfg.Structure, err))
			}
			dl.noteOversized(checkBaseSize(data, err), false)
			ok = going
		case stepEnd:
			return false
		}
		if !ok {
			return false
		}
	}
}

// deliverReady hands out what delivery has come to. False: the host shuts down.
func (dl *delivery) deliverReady(d *deliverer) bool {
	if isClosed(dl.stop) {
		return false
	}
	if dl.machine != nil {
		return dl.deliverToMachine(d)
	}
	if d.rendezvous != nil {
		ok := dl.commits.sendCommit(nil)
		if ok {
			close(d.rendezvous.sent)
		}
		return ok
	}
	for i, p := range d.ready {
		if !dl.commits.sendCommit(p) {
			return false
		}
		d.ready[i] = nil
	}
	d.ready = d.ready[:0]
	return true
}

// idle frees the last batch and lets the step deliver directly.
func (dl *delivery) idle(d *deliverer) {
	d.ready, d.readyFrom = nil, grouplog.Delivery{}
	d.cursor.ReleasePayloads()
	d.releaseBorrowed()
	if dl.machine == nil {
		dl.direct.lend(d)
	} else if cap(dl.machine.batch.changes) > maxBatchChanges {
		dl.machine.batch = batch{}
	}
}

// awaitNews waits until something may have changed. False: the host shuts down.
func (dl *delivery) awaitNews() bool {
	defer dl.direct.reclaim()
	select {
	case <-dl.news:
		return true
	case <-dl.stop:
		return false
	}
}

// awaitConsumer is awaitNews behind a nil. It is a function of its own for the sake of the stack
// on which a subscription waits for news, most of its life: 4 KiB instead of 8.
func (dl *delivery) awaitConsumer(r *rendezvous) bool {
	slow := dl.commits.startSlowTimer()
	defer slow.Stop()
	defer dl.obstacles.consumerResumed()
	for {
		select {
		case <-r.done:
			return true
		case <-dl.stop:
			return false
		case <-slow.C:
			if dl.outstanding() != r {
				continue // the consumer was called, and takes its time, as large snapshots do
			}
			dl.report(fmt.Errorf("structure %s: %w: the snapshot consumer has not been called since the nil on it", dl.cfg.Structure, api.ErrSlowConsumer))
		}
	}
}
