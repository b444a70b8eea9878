package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/wakeup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// followRetry is the pause before the log is followed anew after a failure.
	followRetry    = time.Second
	maxFollowRetry = 30 * time.Second
	// window bounds the bytes of commands under way.
	window = 4 << 20
)

// follower applies the catalog's log on a node that holds a replica of it, and proposes commands there.
type follower struct {
	*env
	more chan struct{} // cap 1: there is something in outbox

	rebuilt bool // the last subscription has ended with ErrRebuilt; owned by run

	mu        sync.Mutex
	machine   *Machine
	followErr error             // why this node does not follow the log at present
	waiting   map[Nonce]*waiter // one for each command under way
	outbox    []outgoing        // those of them that the subscription has not taken yet
}

// waiter is a request that waits for its command.
type waiter struct {
	done   chan struct{} // closed when the rest is set
	result Result
	err    error
}

// answer lets the request go on. Who answers has taken it out of waiting
// before, so that nobody else does.
func (w *waiter) answer(r Result, err error) {
	w.result, w.err = r, err
	close(w.done)
}

// outgoing is a command that is to be proposed.
type outgoing struct {
	nonce Nonce
	data  []byte
}

func (f *follower) subscription() api.SubscriptionConfig {
	return api.SubscriptionConfig{
		Structure: ID, Provider: f.snapshot, AllowEmpty: true, Window: window,
		// Nobody waits for a command after that: it is not to take effect much
		// later, when a quorum returns, along with all its retries.
		ProposalTimeout: 2 * f.cfg.CallTimeout,
		// The leader of the catalog says which nodes hold it.
		Passive: true,
	}
}

func (f *follower) subscribe() (Subscription, error) {
	sub, err := f.cfg.Engine.Subscribe(f.subscription())
	if err != nil {
		return nil, fmt.Errorf("follow the catalog: %w", err)
	}
	return sub, nil
}

// snapshot is the subscription's provider. It is called for the base, when the
// machine is empty, and inside Consume, when the machine stands exactly there.
func (f *follower) snapshot() ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.followErr != nil {
		return nil, fmt.Errorf("this node does not follow the catalog: %w", f.followErr)
	}
	return f.machine.Snapshot()
}

// run follows the catalog's log, one subscription after another, until the
// service or the host closes.
func (f *follower) run(sub Subscription) {
	retry := followRetry
	for {
		began := f.cfg.Clock.Now()
		err := f.follow(sub)
		f.stopFollowing(err)
		if f.ctx.Err() != nil {
			close(sub.Propose())
			return
		}
		if errors.Is(err, api.ErrClosed) {
			f.log.Info("subscription to the catalog has ended") // the host closes: subscribing again will tell
		} else {
			f.log.Error("catalog is not followed", "error", err)
		}
		close(sub.Propose())
		f.drain(sub)
		if errors.Is(err, ErrNewerFormat) {
			return // until this node runs a newer version
		}
		if f.cfg.Clock.Now().Sub(began) > maxFollowRetry {
			retry = followRetry
		}
		if f.rebuilt { // that is no failure, and creations wait for the new incarnation
			f.rebuilt = false
		} else if f.pause(f.ctx, retry) {
			retry = min(2*retry, maxFollowRetry)
		} else {
			return
		}
		f.mu.Lock()
		f.machine, f.followErr = NewMachine(), nil
		f.mu.Unlock()
		if sub, err = f.subscribe(); err != nil {
			f.stopFollowing(err)
			if f.ctx.Err() == nil && !errors.Is(err, api.ErrClosed) {
				f.log.Error("catalog is not followed any more", "error", err)
			}
			return
		}
	}
}

// follow serves one subscription: commits go into the machine, commands from
// the outbox go out. It returns why it cannot go on.
func (f *follower) follow(sub Subscription) error {
	commits, errs := sub.Commits(), sub.Errors()
	var out chan<- []byte
	var next []byte
	for {
		if next == nil {
			if next = f.nextCommand(); next != nil {
				out = sub.Propose()
			}
		}
		select {
		case <-f.more:
		case out <- next:
			out, next = nil, nil
		case c, ok := <-commits:
			if !ok {
				return fmt.Errorf("subscription ended: %w", api.ErrClosed)
			}
			if err := f.onCommit(sub, c); err != nil {
				return err
			}
		case err, ok := <-errs:
			if !ok {
				errs = nil
				continue
			}
			f.onError(err)
		case <-f.ctx.Done():
			return ErrClosed
		}
	}
}

// onCommit applies one commit, or loads a snapshot.
func (f *follower) onCommit(sub Subscription, c []byte) error {
	if c == nil {
		data, err := f.consume(sub)
		if err != nil {
			return err
		}
		return f.load(data)
	}
	_, err := f.apply(c)
	return err
}

// consume is sub.Consume for a service that may close meanwhile. While nobody has a sound copy of the
// snapshot, Consume waits for one, until the engine closes; and that closes after its catalog, and
// waits for the call.
func (f *follower) consume(sub Subscription) ([]byte, error) {
	var data []byte
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		data, err = sub.Consume()
	}()
	select {
	case <-done:
		return data, err
	case <-f.ctx.Done():
		return nil, ErrClosed
	}
}

// apply applies one commit, and answers who waits for it.
func (f *follower) apply(c []byte) (Result, error) {
	f.mu.Lock()
	res, err := f.machine.Apply(c)
	w := f.takeWaiterLocked(res.Nonce)
	f.mu.Unlock()
	if err != nil {
		if w != nil {
			w.answer(Result{}, fmt.Errorf("%w: %w", errAgain, err))
		}
		return Result{}, err
	}
	if w != nil {
		w.answer(res, nil)
	}
	return res, nil
}

// takeWaiterLocked takes out who waits for a command; nil: nobody.
func (f *follower) takeWaiterLocked(n Nonce) *waiter {
	w := f.waiting[n]
	delete(f.waiting, n)
	return w
}

// load restores the machine. If that skipped commands, the results of those
// that somebody here waits for were among them: they are to be asked again,
// which is harmless.
func (f *follower) load(data []byte) error {
	f.mu.Lock()
	before := f.machine.Index()
	err := f.machine.Restore(data)
	skipped := f.machine.Index() > before
	f.mu.Unlock()
	if err == nil && skipped {
		f.failWaiting(fmt.Errorf("%w: a snapshot was loaded", errAgain))
	}
	return err
}

// onError passes on the error of a proposal to who waits for it.
func (f *follower) onError(err error) {
	var p *api.ProposalError
	if !errors.As(err, &p) {
		f.log.Warn("catalog subscription", "error", err)
		f.rebuilt = f.rebuilt || errors.Is(err, api.ErrRebuilt)
		return
	}
	_, nonce, _ := decodeCommand(p.Proposal)
	f.mu.Lock()
	w := f.takeWaiterLocked(nonce)
	f.mu.Unlock()
	if w != nil {
		w.answer(Result{}, fmt.Errorf("%w: %w", errAgain, p.Err))
	}
}

// stopFollowing has holders elsewhere asked instead of the machine here.
func (f *follower) stopFollowing(err error) {
	f.mu.Lock()
	f.followErr = err
	f.mu.Unlock()
	f.failWaiting(fmt.Errorf("%w: %w", errAgain, err))
}

func (f *follower) failWaiting(err error) {
	f.mu.Lock()
	waiting := f.waiting
	f.waiting = make(map[Nonce]*waiter)
	f.mu.Unlock()
	for _, w := range waiting {
		w.answer(Result{}, err)
	}
}

// drain lets a subscription end whose commits are of no use any more.
func (f *follower) drain(sub Subscription) {
	commits, errs := sub.Commits(), sub.Errors()
	for commits != nil || errs != nil {
		select {
		case c, ok := <-commits:
			switch {
			case !ok:
				commits = nil
			case c == nil:
				if _, err := f.consume(sub); err != nil { // nothing follows before it
					f.log.Debug("catalog subscription that ends", "error", err)
				}
			}
		case err, ok := <-errs:
			if !ok {
				errs = nil
				continue
			}
			f.onError(err)
		case <-f.ctx.Done():
			return
		}
	}
}

// follows reports whether this node can take a command to the log itself.
func (f *follower) follows() bool {
	f.mu.Lock()
	followErr := f.followErr
	f.mu.Unlock()
	return followErr == nil && f.cfg.Engine.Holds(ID)
}

// lacksSpaceFor refuses to create a structure on this node alone while its disk is full. The catalog commits
// from the disk's reserve, which is for deleting.
func (f *follower) lacksSpaceFor(c command) error {
	create, creates := c.(createCommand)
	if creates && len(create.members) == 1 && create.members[1] == f.cfg.Node {
		return f.cfg.Engine.DiskFull()
	}
	return nil
}

// commit proposes a command here and waits until the machine here has applied it.
func (f *follower) commit(ctx context.Context, c command) (Result, error) {
	if !f.follows() {
		return Result{}, errNotHolder
	}
	if err := f.lacksSpaceFor(c); err != nil {
		return Result{}, err
	}
	var nonce Nonce
	if err := f.random(nonce[:]); err != nil {
		return Result{}, err
	}
	data, err := encodeCommand(c, nonce)
	if err != nil {
		return Result{}, fmt.Errorf("encode command: %w", err)
	}
	w := &waiter{done: make(chan struct{})}
	f.mu.Lock()
	f.waiting[nonce] = w
	f.outbox = append(f.outbox, outgoing{nonce: nonce, data: data})
	f.mu.Unlock()
	wakeup.Send(f.more)
	defer func() {
		f.mu.Lock()
		delete(f.waiting, nonce)
		// What nobody waits for any more is not proposed: so there is never
		// more in the outbox than there are requests.
		f.outbox = slices.DeleteFunc(f.outbox, func(o outgoing) bool { return o.nonce == nonce })
		f.mu.Unlock()
	}()
	if err := f.tasks.Await(ctx, w.done); err != nil {
		if f.isLeaderless() {
			err = fmt.Errorf("%w: %w", errNoLeader, err)
		}
		return Result{}, err
	}
	return w.result, w.err
}

// isLeaderless reports whether the replica of the catalog here knows no leader.
func (f *follower) isLeaderless() bool {
	for g := range f.cfg.Engine.Statuses() {
		if g.Group.Structure == ID && (g.Leader == 0 || g.QuorumLost) {
			return true
		}
	}
	return false
}

// nextCommand takes the next command that is to be proposed; nil: there is none.
func (f *follower) nextCommand() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.outbox) > 0 {
		next := f.outbox[0]
		f.outbox = slices.Delete(f.outbox, 0, 1)
		if f.waiting[next.nonce] != nil { // else it has been given up, and is being taken out
			return next.data
		}
	}
	return nil
}
