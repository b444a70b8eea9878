package eventlog

import (
	"context"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// MaxConsumers bounds the stored offsets of one log.
const MaxConsumers = 1 << 16

// SetOffset stores where a consumer continues: one past the last event that it has processed. The offset
// may move backward, but not beyond Status.Next. One from a lost history is a *TruncatedError.
func (l *Log[T]) SetOffset(ctx context.Context, name string, offset uint64) error {
	return l.changeConsumer(ctx, "set offset", eventlogpb.Command_SET_OFFSET, name, offset)
}

// DeleteConsumer forgets a consumer's offset, if it has one.
func (l *Log[T]) DeleteConsumer(ctx context.Context, name string) error {
	return l.changeConsumer(ctx, "delete consumer", eventlogpb.Command_DELETE_CONSUMER, name, 0)
}

func (l *Log[T]) changeConsumer(ctx context.Context, op string, code eventlogpb.Command_Op, name string, offset uint64) error {
	if err := base.CheckKey("consumer name", name); err != nil {
		return l.handle.Wrap(op, err)
	}
	_, err := l.propose(ctx, op, eventlogpb.Command{Op: code, Consumer: &eventlogpb.Consumer{Name: []byte(name), Offset: offset}})
	return err
}

// Offset returns a consumer's stored offset, or Oldest if it has none. It is linearizable by default.
func (l *Log[T]) Offset(ctx context.Context, name string, level ...copycat.ReadLevel) (uint64, error) {
	var c consumer
	err := base.CheckKey("consumer name", name)
	if err == nil {
		err = l.handle.Read(ctx, level, func() { c, _ = l.machine.consumers.Get(consumer{name: name}) })
	}
	return c.offset, l.handle.Wrap("offset", err)
}

// Consumers returns all stored offsets by name. It is linearizable by default.
func (l *Log[T]) Consumers(ctx context.Context, level ...copycat.ReadLevel) (offsets map[string]uint64, err error) {
	err = l.handle.Read(ctx, level, func() { offsets = l.machine.offsets() })
	return offsets, l.handle.Wrap("consumers", err)
}

func (m *machine) offsets() map[string]uint64 {
	offsets := make(map[string]uint64, m.consumers.Len())
	m.consumers.Ascend(func(c consumer) bool {
		offsets[c.name] = c.offset
		return true
	})
	return offsets
}
