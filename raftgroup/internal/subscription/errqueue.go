package subscription

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

const (
	errorBuffer = 64
	maxWarnings = 32
	// errorGrace is how long an ending subscription waits for somebody to read
	// its last errors; errorTimeout, how long for somebody who reads and is slow.
	errorGrace   = time.Second
	errorTimeout = 5 * time.Second
)

// errorQueue feeds the error channel. Errors about proposals are never dropped
// while the subscription lives: each holds its place in the proposer's window
// until it is handed over. Why the subscription ends, and that something was not
// delivered, is never dropped either: that is one error each. Of warnings the
// oldest go when nobody reads.
type errorQueue struct {
	made     sync.Once // the channels, with the first use: most subscriptions have no error until they end
	link     *link     // if not nil, errors get the name of its structure
	announce func()    // if not nil, it is called before the first error or the end

	out  chan error
	done chan struct{} // closed: run has ended
	held error         // what run had taken for out when it gave up; read it after done

	served atomic.Bool // run begins with the next signal
	begin  sync.Once

	dropped atomic.Uint64 // errors that nobody got to see
	taken   atomic.Uint64 // errors that have waited for room in out, and have got it

	blockedAt atomic.Pointer[error] // the error that waits for room in out; nil: none
	unread    atomic.Int64          // errors about proposals that are not handed over yet

	mu        sync.Mutex
	proposals []proposalErr
	ends      []error // at most two
	warnings  []error
	sealed    bool
	more      chan struct{} // cap 1
	emptied   chan struct{} // closed when all so far is handed over; nil: nobody waits for that
	giveUp    chan struct{} // closed: nobody reads any more
	lenient   chan struct{} // closed: what is no error of a proposal need not be read
}

// proposalErr is an error in line; read, if not nil, is called when it is handed over.
type proposalErr struct {
	err  error
	read func()
}

func newErrorQueue() *errorQueue { return new(errorQueue) }

// channel returns the error channel. It must precede the use of any other channel.
func (q *errorQueue) channel() chan error {
	q.made.Do(func() {
		q.out, q.done = make(chan error, errorBuffer), make(chan struct{})
		q.more, q.giveUp, q.lenient = make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	})
	return q.out
}

// proposal queues an error about a proposal; read is called when it is handed over.
func (q *errorQueue) proposal(err error, read func()) {
	q.unread.Add(1)
	q.mu.Lock()
	q.proposals = append(q.proposals, proposalErr{err, read})
	q.mu.Unlock()
	q.signal()
}

// end queues an error that a subscription has once in its life.
func (q *errorQueue) end(err error) {
	q.mu.Lock()
	q.ends = append(q.ends, err)
	q.mu.Unlock()
	q.signal()
}

// warn queues a warning.
func (q *errorQueue) warn(err error) {
	q.mu.Lock()
	if len(q.warnings) == maxWarnings {
		q.warnings = q.warnings[1:]
		q.dropped.Add(1)
	}
	q.warnings = append(q.warnings, err)
	q.mu.Unlock()
	q.signal()
}

func (q *errorQueue) signal() {
	if q.channel(); q.served.Load() {
		q.begin.Do(func() {
			if q.announce != nil {
				q.announce()
			}
			go q.run()
		})
	}
	wakeup.Send(q.more)
}

// next takes the next error; last reports that nothing more will come.
func (q *errorQueue) next() (e proposalErr, ok, last bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case len(q.proposals) > 0:
		e, ok = q.proposals[0], true
		q.proposals[0] = proposalErr{}
		q.proposals = q.proposals[1:]
	case len(q.ends) > 0:
		e, ok = proposalErr{err: q.ends[0]}, true
		q.ends = q.ends[1:]
	case len(q.warnings) > 0:
		e, ok = proposalErr{err: q.warnings[0]}, true
		q.warnings = q.warnings[1:]
	}
	if !ok && q.emptied != nil {
		close(q.emptied)
		q.emptied = nil
	}
	return e, ok, !ok && q.sealed
}

// serve has errors handed over from now on, by a goroutine that begins with the first of them:
// most subscriptions never have one.
func (q *errorQueue) serve() {
	q.served.Store(true)
	q.mu.Lock()
	waiting := len(q.proposals)+len(q.ends)+len(q.warnings) > 0
	q.mu.Unlock()
	if waiting {
		q.signal()
	}
}

// run hands errors over until the queue is sealed and empty, or nobody reads.
func (q *errorQueue) run() {
	q.channel()
	defer close(q.done)
	for {
		e, ok, last := q.next()
		switch {
		case last:
			return
		case !ok:
			<-q.more
			continue
		}
		e.err = q.named(e.err)
		lenient := q.lenient
		if e.read != nil { // it holds its place in the window
			lenient = nil
		}
		select {
		case q.out <- e.err: // as long as there is room, whoever reads
		default:
			q.blockedAt.Store(new(e.err))
			select {
			case <-lenient:
				q.dropped.Add(1)
			case q.out <- e.err:
				q.taken.Add(1)
			case <-q.giveUp:
				q.held = e.err
				return
			}
			q.blockedAt.Store(nil)
		}
		if e.read != nil {
			q.unread.Add(-1)
			e.read()
		}
	}
}

func (q *errorQueue) named(err error) error {
	if l := q.link; l != nil {
		return l.env.Named(l.cfg.Structure, err)
	}
	return err
}

// await waits for what has come so far to be handed over: a moment if nobody reads,
// and longer for somebody who does. It reports whether all was.
func (q *errorQueue) await() bool {
	emptied := make(chan struct{})
	q.mu.Lock()
	q.emptied = emptied
	q.mu.Unlock()
	q.signal()
	for waited, before := errorGrace, q.taken.Load(); ; waited += errorGrace {
		select {
		case <-emptied:
			return true
		case <-time.After(errorGrace):
		}
		now := q.taken.Load()
		if now == before || waited >= errorTimeout {
			return false
		}
		before = now
	}
}

// release has the queue end without a reader, if only errors are left that are not about
// proposals. It is called once.
func (q *errorQueue) release() { close(q.lenient) }

// seal says that nothing more comes.
func (q *errorQueue) seal() {
	q.mu.Lock()
	q.sealed = true
	q.mu.Unlock()
	q.signal()
}

// finish is drain, and closes the channel. It returns how many errors it has dropped or had to join.
func (q *errorQueue) finish(stop <-chan struct{}) uint64 {
	last := lastErrors{out: q.channel(), queue: q.drain(stop)}
	defer last.close()
	return q.dropped.Load() + uint64(len(last.queue))
}

// drain waits until all is read, or until the host shuts down. The queue sends nothing
// after that. It returns the errors that are not in the channel.
func (q *errorQueue) drain(stop <-chan struct{}) (unread []error) {
	select {
	case <-q.done:
	case <-stop:
		close(q.giveUp)
		<-q.done
	}
	if q.held != nil {
		unread = append(unread, q.held)
	}
	for e, ok, _ := q.next(); ok; e, ok, _ = q.next() {
		unread = append(unread, q.named(e.err))
	}
	return unread
}
