package keeper

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/fault/ending"
	"github.com/copycat-replication/copycat/internal/fault/quorum"
	"github.com/copycat-replication/copycat/internal/structure/channels"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// IsReplacement reports whether a subscription has ended because its history is no longer the structure's.
// A new subscription can then succeed, at the latest when a deleted structure exists again.
func IsReplacement(cause error) bool {
	return errors.Is(cause, api.ErrRebuilt) || errors.Is(cause, api.ErrDeleted) || errors.Is(cause, api.ErrHistoryConflict)
}

// errResumable marks the failure of a Durable. Its database is consistent, so a new subscription can resume from it.
var errResumable = errors.New("a durable state machine has failed")

// isTemporary reports whether the keeper reopens after an opening has ended with this cause.
func isTemporary(cause error) bool { return IsReplacement(cause) || errors.Is(cause, errResumable) }

// ReadyMade is the state machine of a ready-made structure. It checks Err at every read. It also unsubscribes
// by itself when it stops, for example after it has diverged, and Err is then the real cause of the ending.
type ReadyMade interface {
	ability.Kinded
	Done() <-chan struct{}
	Err() error
}

// Opening is one call of the program's open function, with the subscriptions that the call makes. Its context
// ends as soon as the handle must not be used any more. It is safe for concurrent use.
type Opening struct {
	ctx    context.Context
	end    context.CancelCauseFunc
	reopen bool // an earlier opening has succeeded

	mu       sync.Mutex
	members  []*member
	running  int  // members that have not ended
	returned bool // open has returned, so members does not grow any more

	usage usage
}

// member is a subscription of an Opening.
type member struct {
	structure id.Structure
	sub       *raftgroup.Subscription
	machine   api.StateMachine // nil for channels without a handle
	failure   error            // ended it while open ran; guarded by the Opening's mu
}

// MustExist reports whether a subscription must not create its structure now. An empty structure in place of
// one that was lost would hide the loss. o may be nil.
func (o *Opening) MustExist() bool {
	if o == nil {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.reopen && !o.returned
}

// Record adds a subscription, unless open has returned. o may be nil.
func (o *Opening) Record(structure id.Structure, sub *raftgroup.Subscription, machine api.StateMachine) {
	m := &member{structure: structure, sub: sub, machine: machine}
	if o != nil && o.add(m) {
		sub.EndSignal().Watch(func(e ending.Ending) { o.noteEnding(m, m.explain(e.Cause)) })
	}
}

func (o *Opening) add(m *member) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.returned {
		o.members = append(o.members, m)
		o.running++
	}
	return !o.returned
}

func (m *member) explain(cause error) error {
	if machine, ok := m.machine.(ReadyMade); ok && errors.Is(cause, api.ErrClosed) {
		if own := machine.Err(); own != nil {
			return own
		}
	}
	_, durable := m.machine.(api.Durable)
	if durable && errors.Is(cause, api.ErrStateMachine) && !errors.Is(cause, fault.ErrExistingData) {
		return fault.Also(cause, errResumable)
	}
	return cause
}

// noteEnding ends the opening, with two exceptions. The program may unsubscribe from some of its structures. And
// while open runs it may deal with a failure itself, as a Durable does with ErrForeignPosition.
func (o *Opening) noteEnding(m *member, cause error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.running--
	switch {
	case IsReplacement(cause):
		o.end(cause)
	case errors.Is(cause, api.ErrClosed):
		if o.returned && o.running == 0 {
			o.end(cause)
		}
	case o.returned:
		o.end(cause)
	default:
		m.failure = cause
	}
}

// seal notes that open has returned, and reports whether it has subscribed to anything. A failure
// ends the opening now, unless open has subscribed to that structure again.
func (o *Opening) seal() (subscribed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.returned = true
	later := make(map[id.Structure]bool, len(o.members))
	for _, m := range slices.Backward(o.members) {
		if m.failure != nil && !later[m.structure] {
			o.end(m.failure)
		}
		later[m.structure] = true
	}
	if o.running == 0 {
		o.end(api.ErrClosed)
	}
	return len(o.members) > 0
}

// catchUp waits until the state machines have applied all that was committed, and the channels' consumers have received it.
// It returns nil if the opening ends meanwhile, since the context then has the cause.
func (o *Opening) catchUp() error {
	var readers sync.WaitGroup // concurrently, so that the waits for absent readers do not add up
	ctx, cancel := context.WithCancel(o.ctx)
	defer cancel()
	defer readers.Wait()
	for _, m := range o.members {
		if m.machine == nil {
			readers.Go(func() { awaitReceived(ctx, m.sub) })
			continue
		}
		if local, confirms := m.machine.(*channels.Copy); confirms {
			readers.Go(func() { awaitConfirmed(ctx, m.sub, local) })
			continue
		}
		err := m.sub.ReadBarrier(o.ctx)
		if ended := o.ctx.Err() != nil || m.sub.EndSignal().Load() != nil; err != nil && !ended {
			cancel()
			return err
		}
	}
	return nil
}

// endedStructure returns a structure for whose sake the keeper reopens.
func (o *Opening) endedStructure() id.Structure {
	for _, m := range o.members {
		if e := m.sub.EndSignal().Load(); e != nil && isTemporary(m.explain(e.Cause)) {
			return m.structure
		}
	}
	return id.Structure{}
}

// awaitStopped lets the ready-made structures that were replaced stop by themselves. Their pending calls then fail
// with the real cause, and not with the ErrClosed of the handle's Close.
func (o *Opening) awaitStopped(ctx context.Context) {
	for _, m := range o.members {
		machine, readyMade := m.machine.(ReadyMade)
		if e := m.sub.EndSignal().Load(); readyMade && e != nil && IsReplacement(e.Cause) {
			select {
			case <-machine.Done():
			case <-ctx.Done():
			}
		}
	}
}

// unsubscribe ends all subscriptions. It waits for the state machines until ctx ends, because the next ones may
// use the same database. The program may have stopped reading its channels, so those are abandoned after a while.
// A ready-made structure has no database, and may be retrying a write whose caller was told that the outcome is
// unknown. After that while, it is waited for only as long as it has a quorum.
func (o *Opening) unsubscribe(ctx context.Context) (err error) {
	expired, cancel := context.WithCancel(ctx)
	cancel()
	for _, m := range o.members {
		_ = m.sub.Unsubscribe(expired) // this only starts it
	}
	brief, cancel := context.WithTimeout(ctx, closePatience)
	defer cancel()
	for _, m := range o.members {
		rest := ctx
		switch machine := m.machine.(type) {
		case nil:
			if m.sub.Unsubscribe(brief) != nil {
				m.sub.Abandon()
			}
		case *channels.Copy:
			if m.sub.Unsubscribe(brief) != nil {
				machine.Abandon(m.sub)
			}
		case ReadyMade:
			if m.sub.Unsubscribe(brief) != nil {
				rest = quorum.Require(ctx)
			}
		}
		err = errors.Join(err, m.sub.Unsubscribe(rest))
	}
	return err
}
