package claims

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/changes"
	"github.com/copycat-replication/copycat/structures/internal/claimspb"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

func formatOf(kind base.Kind) base.Format {
	format := base.Format{Kind: kind, Version: 1}
	if kind == base.LockSet {
		return format.In(base.V2)
	}
	return format
}

// List is a handle on a list of claims. Pass its errors through Wrap, except those of Open and Close.
type List struct {
	*base.Handle[result]
	machine *machine
	leases  *lease.Keeper
}

// Defaults returns the configuration of a named list of the given kind, before its options.
func Defaults(kind base.Kind, name string) base.Config {
	return base.Config{Format: formatOf(kind), Name: name, SessionTTL: structures.DefaultTTL}
}

// Open opens a list.
func Open(ctx context.Context, cc copycat.CopyCat, cfg base.Config) (*List, error) {
	kind := cfg.Format.Kind
	if err := lease.CheckTTL(cfg.SessionTTL); err != nil {
		return nil, fmt.Errorf("%s: open: %w", kind, err)
	}
	m := newMachine(kind)
	cfg.Subscribe = append(m.events.Options(), cfg.Subscribe...)
	h, err := base.Open(ctx, cc, cfg, m)
	if err != nil {
		return nil, err
	}
	if m.keyed {
		if err := h.Configure(ctx, func(ctx context.Context) error { return h.Require(ctx, base.V2) }); err != nil {
			_ = h.Close(ctx) // finishes in the background if ctx has ended
			return nil, h.Wrap("open", err)
		}
	}
	l := &List{Handle: h, machine: m}
	l.leases = lease.NewKeeper(h, func(ctx context.Context, id lease.ID, _ lease.Reason) error {
		_, err := l.propose(ctx, id, claimspb.Command{Op: claimspb.Command_REMOVE})
		return err
	})
	return l, nil
}

func (l *List) propose(ctx context.Context, id lease.ID, cmd claimspb.Command) (result, error) {
	cmd.Session, cmd.Serial = id.Session, id.Serial
	r, err := l.Propose(ctx, &cmd)
	return r, cmp.Or(err, r.err)
}

// Owned is a claim of this handle.
type Owned struct {
	*lease.Lease
	Token   uint64
	granted bool // when it was added
}

// Add appends a claim.
func (l *List) Add(ctx context.Context, name string, value []byte) (Owned, error) {
	return l.add(ctx, claimspb.Command{Op: claimspb.Command_ADD, Name: []byte(name), Value: value})
}

func (l *List) add(ctx context.Context, cmd claimspb.Command) (own Owned, err error) {
	own.Lease, err = l.leases.Acquire(ctx, func(id lease.ID) error {
		r, err := l.propose(ctx, id, cmd)
		own.Token, own.granted = r.token, r.granted
		if errors.Is(err, copycat.ErrNoResult) {
			// If the lookup fails, the outcome stays unknown and Acquire starts over.
			_ = l.Read(ctx, nil, func() {
				if c, ok := l.machine.find(id); ok {
					own.Token, own.granted, err = c.Token, c.granted, nil
				}
			})
		}
		return err
	})
	if err == nil {
		l.adopt(own.Lease)
	}
	return own, err
}

// Request describes a claim to acquire.
type Request struct {
	Key    string
	Value  []byte
	Shared bool
	Try    bool // return ErrLocked instead of waiting
}

// Acquire appends a claim and waits until it is granted. After a lost session it appends another.
func (l *List) Acquire(ctx context.Context, r Request) (Owned, error) {
	cmd := claimspb.Command{Op: claimspb.Command_ADD, Key: []byte(r.Key), Value: r.Value, Shared: r.Shared}
	if r.Try {
		cmd.Op = claimspb.Command_ADD_IF_EMPTY
	}
	for {
		own, err := l.add(ctx, cmd)
		if err != nil || own.granted {
			return own, err
		}
		if err = l.awaitGrant(ctx, own); err == nil {
			return own, nil
		}
		own.Abort()
		if !errors.Is(err, structures.ErrSessionLost) {
			return Owned{}, err
		}
	}
}

func (l *List) awaitGrant(ctx context.Context, own Owned) error {
	var turn <-chan struct{}
	err := l.View(func() {
		if !l.machine.isGranted(own.ID()) {
			turn = l.machine.waiters.add(own.ID())
		}
	})
	if turn != nil {
		defer l.machine.waiters.wake(own.ID())
		var stop context.CancelFunc
		ctx, stop = l.Guard(ctx)
		defer stop()
		select {
		case <-turn:
		case <-own.Done():
		case <-ctx.Done():
		}
	}
	return cmp.Or(err, ctx.Err(), own.Err())
}

// Update replaces a claim's value.
func (l *List) Update(ctx context.Context, own Owned, value []byte) error {
	if err := own.Err(); err != nil {
		return err
	}
	_, err := l.propose(ctx, own.ID(), claimspb.Command{Op: claimspb.Command_UPDATE, Value: value})
	return err
}

// First returns the first claims, up to limit, and the length of the list.
func (l *List) First(ctx context.Context, level []copycat.ReadLevel, limit int) (claims []Claim, length int, err error) {
	err = l.Read(ctx, level, func() { claims, length = l.machine.first(limit), l.machine.len() })
	return claims, length, err
}

// Queue reads the claims on one key.
func (l *List) Queue(ctx context.Context, level []copycat.ReadLevel, key string) (q Queue, err error) {
	err = l.Read(ctx, level, func() { q = l.machine.queue(key) })
	return q, err
}

// Watch is changes.Watch. A state is the first claims, up to limit.
func (l *List) Watch(ctx context.Context, limit int, onState func([]Claim) bool, onEvent func(Event) bool) error {
	err := changes.Watch(ctx, l.machine.events, changes.Watcher[[]Claim, Event]{
		Load: func() (claims []Claim, revision uint64, err error) {
			err = l.View(func() { claims, revision = l.machine.first(limit), l.machine.revision })
			return claims, revision, err
		},
		OnState: onState, OnEvent: onEvent,
	})
	if err != nil {
		return cmp.Or(l.Err(), err)
	}
	return nil
}

// Close removes this handle's claims and closes it.
func (l *List) Close(ctx context.Context) error { return l.leases.Close(ctx) }
