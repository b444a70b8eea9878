package claims

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/claimspb"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

var (
	// ErrBroken ends a claim that another handle has removed. Its owner has to treat it like a lost session.
	ErrBroken = fmt.Errorf("the lock was broken: %w", structures.ErrSessionLost)
	// ErrNotHeld means that no granted claim has a token.
	ErrNotHeld = errors.New("no hold has this token")
)

// Listed is a claim and whether it is granted.
type Listed struct {
	Claim
	Granted bool
}

// All returns every claim, by key and then in the order of its queue.
func (l *List) All(ctx context.Context, level []copycat.ReadLevel) (all []Listed, err error) {
	err = l.Read(ctx, level, func() {
		for _, e := range l.machine.byID.items {
			all = append(all, Listed{e.Claim, e.granted})
		}
	})
	slices.SortFunc(all, func(a, b Listed) int { return cmp.Or(cmp.Compare(a.Key, b.Key), byToken(a.Claim, b.Claim)) })
	return all, err
}

// Break removes the granted claim with a token, whoever owns it.
func (l *List) Break(ctx context.Context, token uint64) error {
	var id lease.ID
	err := l.Read(ctx, nil, func() {
		for _, e := range l.machine.byID.items {
			if e.Token == token && e.granted {
				id = e.ID
			}
		}
	})
	switch {
	case err != nil:
		return err
	case id == lease.ID{}:
		return ErrNotHeld
	}
	if _, err = l.propose(ctx, id, claimspb.Command{Op: claimspb.Command_REMOVE}); errors.Is(err, structures.ErrSessionLost) {
		return ErrNotHeld
	}
	return err
}

// adopt has the removal of a new claim end its lease.
func (l *List) adopt(own *lease.Lease) {
	_ = l.View(func() { // a stopped handle ends the lease itself
		if e, ok := l.machine.find(own.ID()); ok {
			e.owner.Store(own)
		} else {
			own.Expire(ErrBroken)
		}
	})
}

// evict tells the owner of a claim that has gone, if it is here and does not know.
func (e *entry) evict() {
	if own := e.owner.Load(); own != nil {
		own.Expire(ErrBroken)
	}
}

// passOwners moves the owners to the state of a snapshot.
func (s *state) passOwners(to *state) {
	for id, e := range s.byID.items {
		if next, ok := to.find(id); ok {
			next.owner.Store(e.owner.Load())
		} else {
			e.evict()
		}
	}
}
