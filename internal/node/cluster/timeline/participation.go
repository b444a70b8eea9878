package timeline

import (
	"errors"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

// Lease is how long a promotion counts as running on a node after its coordinator was last heard.
const Lease = 10 * time.Second

var (
	errNotJoined = errors.New("this node has not taken part in that promotion")
	errLapsed    = errors.New("the promotion has stalled, and this node has resumed its groups")
)

// Promotion says what a promotion rebuilds.
type Promotion struct {
	Number uint32
	// All says that it also rebuilds the groups that have a quorum. It always rebuilds the catalog.
	All bool
}

// Replaces reports whether the promotion rebuilds a group even if that has a quorum.
func (p Promotion) Replaces(g id.Group) bool {
	if g.Structure == catalog.ID {
		return g.Incarnation.Recovery < p.Number
	}
	return p.All && catalog.Predates(g.Incarnation, p.Number)
}

// participation is this process's part in its latest promotion. It is replaced, never changed.
type participation struct {
	Promotion
	until    time.Time // the end of the lease; zero once the promotion is complete
	reunited bool      // the other site has been heard since
}

func (p *participation) isActive() bool {
	return p != nil && !p.until.IsZero() && time.Now().Before(p.until)
}

// Join takes part in the promotion that begins or continues the timeline h. Until the lease ends, the groups that
// it replaces are frozen.
func (t *Tracker) Join(h History, all bool) error {
	number := h.Last()
	if t.Highest() > number {
		return ErrBehind
	}
	if t.Current() < number {
		// The record lets a node that crashes now enter the timeline without being judged by its unfinished catalog.
		if err := t.dir.Change(func(i *datadir.Identity) { i.Promotion = h }); err != nil {
			return err
		}
	}
	t.part.Store(&participation{Promotion: Promotion{Number: number, All: all}, until: time.Now().Add(Lease)})
	t.heard.Store(0)
	return nil
}

// EnterOwn enters the timeline of the promotion that this node has joined, once its catalog exists.
func (t *Tracker) EnterOwn(number uint32) error {
	if t.Current() == number {
		return nil
	}
	h := History(t.dir.Identity().Promotion)
	if h.Last() != number {
		return errNotJoined
	}
	return t.Enter(h, nil)
}

// Renew extends the lease. It fails if that has ended, because the frozen groups may have committed since.
func (t *Tracker) Renew(number uint32) (err error) {
	t.update(func(p *participation) {
		if p.Number != number || !p.isActive() || t.Highest() > number {
			err = errLapsed
			return
		}
		err = nil
		p.until = time.Now().Add(Lease)
	})
	return err
}

// Finish ends the lease.
func (t *Tracker) Finish() { t.update(func(p *participation) { p.until = time.Time{} }) }

// Reunite notes that the other site has been heard. It may have been promoted since, so the next command here begins a new promotion.
func (t *Tracker) Reunite() {
	if _, continues := t.Continues(); continues {
		t.update(func(p *participation) { p.reunited = true })
	}
}

func (t *Tracker) update(change func(*participation)) {
	for {
		old, next := t.part.Load(), new(participation)
		if old != nil {
			*next = *old
		}
		if change(next); t.part.CompareAndSwap(old, next) {
			return
		}
	}
}

// Continues returns the promotion that a repeated command would continue: this process has taken part in it, and
// has not heard the other site since.
func (t *Tracker) Continues() (Promotion, bool) {
	p := t.part.Load()
	if p == nil || p.Number == 0 || p.reunited {
		return Promotion{}, false
	}
	return p.Promotion, true
}

// Promoting reports whether a promotion is running on this node.
func (t *Tracker) Promoting() bool { return t.part.Load().isActive() }

// Frozen reports whether a group's messages are to be dropped. A group with a quorum must stop committing before a
// survey can tell which of its replicas has everything that was acknowledged.
func (t *Tracker) Frozen(g id.Group) bool {
	p := t.part.Load()
	return p.isActive() && p.Replaces(g) && t.Current() <= p.Number
}
