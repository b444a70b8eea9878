package lock

import (
	"context"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/claims"
)

var (
	// ErrBroken is the error of a Hold that Break has ended. It also matches structures.ErrSessionLost.
	ErrBroken = claims.ErrBroken
	// ErrNotHeld means that Break found no hold with its token, and changed nothing.
	ErrNotHeld = claims.ErrNotHeld
)

// Claim is a hold or a waiter.
type Claim struct {
	Key     string // empty for a Lock
	Token   uint64 // a waiter keeps it when it gets the lock
	Held    bool
	Shared  bool
	Label   string // see WithLabel
	Session copycat.SessionID
}

func (h *handle) claims(ctx context.Context, level []copycat.ReadLevel) (out []Claim, _ error) {
	all, err := h.list.All(ctx, level)
	for _, c := range all {
		out = append(out, Claim{c.Key, c.Token, c.Granted, c.Shared, string(c.Value), copycat.SessionID(c.ID.Session)})
	}
	return out, h.list.Wrap("claims", err)
}

// Claims lists the hold and then the waiters in their order, linearizably by default.
func (l *Lock) Claims(ctx context.Context, level ...copycat.ReadLevel) ([]Claim, error) {
	return l.handle.claims(ctx, level)
}

// Claims is [Lock.Claims] for all keys, in their order.
func (s *Set) Claims(ctx context.Context, level ...copycat.ReadLevel) ([]Claim, error) {
	return s.handle.claims(ctx, level)
}

// Break ends the hold with a token, whoever owns it. The holder gets ErrBroken when its node applies that,
// which may be after the next hold has begun: only the fencing token keeps the two apart.
func (l *Lock) Break(ctx context.Context, token uint64) error {
	return l.handle.list.Wrap("break", l.handle.list.Break(ctx, token))
}

// Break is [Lock.Break] for a hold of any key.
func (s *Set) Break(ctx context.Context, token uint64) error {
	return s.handle.list.Wrap("break", s.handle.list.Break(ctx, token))
}
