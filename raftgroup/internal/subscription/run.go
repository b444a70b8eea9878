package subscription

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// delivery is the part of a subscription that hands commits to the commit channel or the state machine.
// It has at most one goroutine, and none while it is parked: a stack is the largest cost of a subscription
// to a quiesced replica.
type delivery struct {
	*link
	supervisor *Subscription
	machine    *machine // nil: the user serves channels
	commits    commitChannel
	direct     directDelivery // lends commits and the deliverer to a step

	begin   chan struct{} // closed: delivery may start
	baseDue chan struct{} // cap 1: the provider is to bring the base
	news    chan struct{} // cap 1: the apply cursor moved, or something changed

	// returned is closed when the last call of the state machine has returned. It is nil with channels, with or
	// without a handle, because no end waits for a provider that blocks.
	returned chan struct{}

	deliveredIndex atomic.Uint64 // index of the entry that delivery has come to
	handedOver     atomic.Uint64 // number of the last commit that the state machine has applied, or that is in the commit channel
	servedBytes    atomic.Int64  // of the last snapshot that Consume returned
	catchingUpFrom atomic.Uint64 // index of the snapshot that it is loading, or has loaded and not caught up since; else 0
	lastCommit     atomic.Uint64 // number of the last one before the structure's deletion; 0: there is none, or it is not known
	providerAsked  atomic.Bool   // its provider was asked at the start
	holdsState     atomic.Bool   // and had something

	oversized error // owned by its goroutine: why a channel subscriber's initial state must not be replaced; may be nil

	invitation atomic.Pointer[Invitation] // the last one

	busy     atomic.Bool               // it has delivered changes since the replica last quiesced
	finished atomic.Bool               // whoever sets it calls supervisor.finish
	parked   atomic.Pointer[deliverer] // whoever swaps it out continues delivery

	mu      sync.Mutex
	due     *rendezvous
	abandon *time.Timer // see shut
	ending  bool        // the commit channel is closed, or about to be
}

// notify wakes the delivery; it never blocks.
func (dl *delivery) notify() {
	wakeup.Send(dl.news)
	dl.unpark()
}

// endAt tells delivery where its last commit is.
func (dl *delivery) endAt(index uint64) {
	dl.drainAt.Store(index + 1)
	dl.notify()
}

// endAtOnce ends the subscription without another delivery. It runs where user code is called.
func (dl *delivery) endAtOnce(err error) {
	dl.obstacles.failedMake.Store(NeverMakes)
	if m := dl.machine; m != nil {
		m.broken = err
		m.progress.end(err)
	}
	dl.supervisor.Dismiss(err, 0)
}

// deliver is the delivery goroutine. It ends the subscription unless it parks.
func (dl *delivery) deliver(d *deliverer) {
	parked := false
	defer func() { // also if user code ends the goroutine
		if parked {
			return
		}
		d.releaseRendezvous()
		if dl.machine != nil {
			dl.machine.writer.Wait()
		}
		if dl.returned != nil {
			close(dl.returned)
		}
		if !dl.finished.Swap(true) {
			dl.supervisor.finish()
		}
	}()
	dl.direct.reclaim()
	parked = dl.awaitBegin() && dl.drive(d)
}

// Quiesce frees the empty inboxes, and lets delivery park when it next has nothing to do.
func (p Port) Quiesce() {
	p.s.proposals.freeInbox()
	if p.s.delivery.busy.Swap(false) {
		p.s.Notify()
	}
}

// park leaves d to the next notify, unless delivery is busy. After true the caller must not use d.
// park publishes d and then checks for news, and notify does the reverse, so one sees the other.
func (dl *delivery) park(d *deliverer) bool {
	if dl.busy.Load() || len(dl.news) > 0 || isClosed(dl.stop) {
		return false
	}
	dl.parked.Store(d)
	select {
	case <-dl.news: // len is a plain load, which some processors may move before the store
		dl.notify()
	default:
	}
	return true
}

func (dl *delivery) unpark() {
	if d := dl.parked.Load(); d != nil && dl.parked.CompareAndSwap(d, nil) {
		go dl.deliver(d)
	}
}

// callGrace is how long a running call of user code delays the end of a subscription whose host shuts down.
const callGrace = time.Second

// shut wakes delivery for a shutdown. After callGrace the subscription ends beside a call that still runs, so that its
// session's locks pass on and the host can close. The host waits for that call last: see Returned.
func (dl *delivery) shut() {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	if dl.machine != nil && !dl.manual && !dl.ending {
		dl.abandon = time.AfterFunc(callGrace, func() {
			if !dl.finished.Swap(true) {
				dl.env.Logger.Warn("a subscription ends while its state machine or provider still runs", "structure", dl.cfg.Structure.String())
				dl.supervisor.finish()
			}
		})
	}
	dl.notify()
}

// closeCommits tells everybody that nothing more is delivered.
func (dl *delivery) closeCommits() {
	dl.mu.Lock()
	dl.ending = true
	if dl.abandon != nil {
		dl.abandon.Stop()
	}
	dl.mu.Unlock()
	if dl.machine == nil {
		close(dl.commits.ch)
	}
	close(dl.commitsClosed)
}
