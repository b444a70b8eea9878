package eventlog

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// answer is an inquiry.Answerer.
func (l *Log[T]) answer(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
	switch req.Op {
	case inquiry.Events:
		return l.answerEvents(ctx, req, yield)
	case inquiry.Consumers:
		return "", l.answerConsumers(ctx, yield)
	case inquiry.MoveConsumer:
		return "", l.SetOffset(ctx, req.Key, req.Number)
	case inquiry.DeleteConsumer:
		return "", l.DeleteConsumer(ctx, req.Key)
	}
	return "", inquiry.ErrUnanswered
}

func (l *Log[T]) answerConsumers(ctx context.Context, yield func(inquiry.Row) error) error {
	var rows []inquiry.Row
	m, now := l.machine, time.Now()
	err := l.handle.Read(ctx, nil, func() {
		for c := range m.consumers.Ascend {
			rows = append(rows, inquiry.Row{Key: c.name, Number: m.next, Consumer: new(m.describe(c, now))})
		}
	})
	for i := 0; i < len(rows) && err == nil; i++ {
		err = yield(rows[i])
	}
	return err
}

// describe measures a consumer's lag, for the command and the metrics.
func (m *machine) describe(c consumer, now time.Time) inquiry.Consumer {
	s := inquiry.Consumer{Offset: c.offset}
	if s.Lag, s.Lost = m.lag(c); s.Lag > 0 {
		first := m.records.entries.at(m.records.entries.end - s.Lag)
		s.Bytes, s.Age = m.records.sizeOfLast(s.Lag), max(0, now.Sub(first.time()))
	}
	s.Holds = m.policy == eventlogpb.Policy_KEEP && s.Lost == 0 && !c.dormant
	return s
}

// answerEvents has the next offset as its cursor.
func (l *Log[T]) answerEvents(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error) (_ string, err error) {
	from := req.Number
	switch {
	case req.Cursor != "":
		from, err = strconv.ParseUint(req.Cursor, 10, 64)
	case from == 0:
		from, err = l.startOfLast(ctx, req.Limit)
	}
	if err != nil {
		return "", l.handle.Wrap("read", err)
	}
	var refused error
	err = l.scan(ctx, from, nil, req.Follow && req.Cursor != "", func(r record) bool {
		if refused = yield(inquiry.Row{Number: r.offset, Time: r.time(), Value: string(r.value)}); refused == nil {
			from = r.offset + 1
		}
		return refused == nil
	})
	switch {
	case refused != nil && !errors.Is(refused, inquiry.ErrFull):
		return "", refused
	case refused == nil && !req.Follow:
		return "", l.handle.Wrap("read", err)
	}
	return strconv.FormatUint(from, 10), l.handle.Wrap("read", err)
}

// startOfLast returns the offset of the first of the last n events. It counts them, because offsets jump
// after a restore. Only then does it read the whole log.
func (l *Log[T]) startOfLast(ctx context.Context, n uint64) (uint64, error) {
	s, err := l.Status(ctx)
	if err != nil || n >= s.Next-s.Oldest {
		return s.Oldest, err
	}
	var offsets []uint64
	for _, from := range []uint64{s.Next - n, Oldest} {
		offsets = nil
		err = l.scan(ctx, from, []copycat.ReadLevel{copycat.LocalRead}, false, func(r record) bool {
			if r.offset >= s.Next {
				return false
			}
			if offsets = append(offsets, r.offset); uint64(len(offsets)) > n {
				offsets = offsets[1:]
			}
			return true
		})
		if err == nil && uint64(len(offsets)) == n {
			break
		}
	}
	return append(offsets, s.Next)[0], err
}
