package kv

import (
	"cmp"
	"context"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

var format = base.Format{Kind: base.KV, Version: 1}

// Map is a handle on a replicated map with values of type T. It is safe for concurrent use.
type Map[T any] struct {
	store
	values base.Values[T]
}

// Open opens the named map, creating it if necessary, and returns once the local copy is current.
// ctx bounds only this call.
func Open[T any](ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Map[T], error) {
	o, invalid := base.ApplyOptions(options{base.Config{Format: format, Name: name, Limit: base.Limit{Option: "kv.WithMaxValueBytes"}}}, opts)
	values, err := base.NewValues[T](o.Codec)
	if err = cmp.Or(invalid, err); err != nil {
		return nil, fmt.Errorf("kv %q: open: %w", name, err)
	}
	m := &Map[T]{store: store{state: kvstate.NewMachine(), limit: o.Limit}, values: values.Within(o.Limit).Guarding(o.Config)}
	m.renewer = &renewer{store: &m.store}
	if m.handle, err = base.Open(ctx, cc, o.Config, m.state); err != nil {
		return nil, err
	}
	m.handle.Offer(m.answer, nil)
	return m, nil
}

// Close waits for pending writes and ends the handle's watches and its session, whose keys expire after its Done
// channel has closed. If ctx ends first, closing continues in the background. Later calls on the handle return
// structures.ErrClosed.
func (m *Map[T]) Close(ctx context.Context) error {
	m.renewer.close()
	return m.handle.Close(ctx)
}

// Position covers everything that this handle has written or read. Pass it to copycat.AtLeast on another
// node to read at least the same state there.
func (m *Map[T]) Position() copycat.Position { return m.handle.Subscription().Position() }

// Session returns the handle's current session. After its Done channel closes, the keys put [WithSession]
// expire and the handle continues with a new session. From the first call on, a handle with [WithSessionTTL]
// sends keep-alives until it is closed.
func (m *Map[T]) Session(ctx context.Context) (*copycat.Session, error) {
	s, err := m.handle.Session(ctx) // never released: the caller may watch it at any time
	return s, m.handle.Wrap("session", err)
}
