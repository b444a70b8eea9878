package eventlog

import (
	"context"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// MaxConsumers bounds the stored offsets of one log.
const MaxConsumers = 1 << 16

// CommitOffset stores where a consumer continues: one past the last event that it has processed. If the stored
// offset is greater, it succeeds and changes nothing, so the late call of a replaced consumer does no harm. The
// errors are those of SetOffset. It needs feature level 3.
func (l *Log[T]) CommitOffset(ctx context.Context, name string, offset uint64) error {
	return l.changeConsumer(ctx, "commit offset", eventlogpb.Command_COMMIT_OFFSET, name, offset)
}

// SetOffset is CommitOffset, but also rewinds the consumer. An offset beyond Status.Next is
// structures.ErrInvalid, and one from a lost history a *TruncatedError.
func (l *Log[T]) SetOffset(ctx context.Context, name string, offset uint64) error {
	return l.changeConsumer(ctx, "set offset", eventlogpb.Command_SET_OFFSET, name, offset)
}

// DeleteConsumer forgets a consumer's offset, if it has one. The log then keeps no event for that consumer.
func (l *Log[T]) DeleteConsumer(ctx context.Context, name string) error {
	return l.changeConsumer(ctx, "delete consumer", eventlogpb.Command_DELETE_CONSUMER, name, 0)
}

func (l *Log[T]) changeConsumer(ctx context.Context, op string, code eventlogpb.Command_Op, name string, offset uint64) error {
	if err := base.CheckKey("consumer name", name); err != nil {
		return l.handle.Wrap(op, err)
	}
	version := base.V1
	if code == eventlogpb.Command_COMMIT_OFFSET {
		version = base.V3
		if err := l.handle.RequireFor(ctx, version, "Log.CommitOffset"); err != nil {
			return l.handle.Wrap(op, err)
		}
	}
	return l.handle.Wrap(op, l.proposeConsumer(ctx, version, code, name, offset))
}

func (l *Log[T]) proposeConsumer(ctx context.Context, version byte, code eventlogpb.Command_Op, name string, offset uint64) error {
	cmd := eventlogpb.Command{Op: code, Consumer: &eventlogpb.Consumer{Name: []byte(name), Offset: offset}}
	isStored := code != eventlogpb.Command_DELETE_CONSUMER
	propose := func() error {
		_, err := l.propose(ctx, version, cmd, l.duePolicy(isStored))
		return err
	}
	if !isStored {
		return propose()
	}
	return l.storeWithHeadroom(ctx, consumer{name: name, offset: offset}, code == eventlogpb.Command_SET_OFFSET, propose)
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
	for c := range m.consumers.Ascend {
		offsets[c.name] = c.offset
	}
	return offsets
}
