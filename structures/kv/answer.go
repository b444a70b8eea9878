package kv

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// answer is an inquiry.Answerer.
func (s *store) answer(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
	m := &Map[string]{store: store{handle: s.handle, state: s.state}, values: base.Stored}
	var r Result[string]
	var err error
	switch req.Op {
	case inquiry.Get, inquiry.GetAt:
		e, err := answerGet(ctx, m, req)
		if errors.Is(err, ErrNotFound) {
			return "", nil
		} else if err != nil {
			return "", err
		}
		return "", yield(rowOf(e))
	case inquiry.List, inquiry.ListAt:
		return "", answerList(ctx, m, req, yield)
	case inquiry.Watch:
		return answerWatch(ctx, m, req, yield)
	case inquiry.Put, inquiry.PutLarge:
		r, err = answerPut(ctx, m, req)
	case inquiry.DeletePrefix:
		n, err := m.DeleteRange(ctx, Prefix(req.Key))
		if err != nil {
			return "", err
		}
		return "", yield(inquiry.Row{Number: uint64(n)})
	case inquiry.Delete:
		r, err = m.Delete(ctx, req.Key)
	default:
		err = inquiry.ErrUnanswered
	}
	if err != nil {
		return "", err
	}
	_, err = r.Previous()
	return "", yield(inquiry.Row{Key: req.Key, Number: r.Revision, Existed: !errors.Is(err, ErrNotFound)})
}

func rowOf(e Entry[string]) inquiry.Row {
	return inquiry.Row{Key: e.Key, Value: e.Value, Number: e.Revision, Time: e.Expires}
}

func answerGet(ctx context.Context, m *Map[string], req inquiry.Request) (Entry[string], error) {
	if req.Op == inquiry.Get {
		return m.Get(ctx, req.Key)
	}
	view, err := m.ViewAt(ctx, req.Number)
	if err != nil {
		return Entry[string]{}, err
	}
	return view.Get(req.Key)
}

// answerPut may change m's limit. The command has checked the value against its own.
func answerPut(ctx context.Context, m *Map[string], req inquiry.Request) (Result[string], error) {
	if req.Op == inquiry.PutLarge {
		m.limit.Option = "-max-value-bytes"
		m.limit.Choose(len(req.Value))
		if err := m.handle.CheckLimit(m.limit); err != nil {
			return Result[string]{}, m.handle.Wrap("put", err)
		}
		m.values = m.values.Within(m.limit)
	}
	var opts []PutOption
	if req.TTL != 0 {
		opts = append(opts, WithTTL(req.TTL))
	}
	return m.Put(ctx, req.Key, req.Value, opts...)
}

// answerList returns no cursor, so that a listing is of one revision.
func answerList(ctx context.Context, m *Map[string], req inquiry.Request, yield func(inquiry.Row) error) error {
	entries := m.Range(ctx, Prefix(req.Key))
	if req.Op == inquiry.ListAt {
		view, err := m.ViewAt(ctx, req.Number)
		if err != nil {
			return err
		}
		entries = view.Range(Prefix(req.Key))
	}
	var count uint64
	for e, err := range entries {
		if err != nil {
			return err
		}
		if !req.Values {
			e.Value = ""
		}
		count++
		if err := yield(rowOf(e)); err != nil || count == req.Limit {
			return err
		}
	}
	return nil
}

// answerWatch has the next revision as its cursor.
func answerWatch(ctx context.Context, m *Map[string], req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
	from, err := strconv.ParseUint(cmp.Or(req.Cursor, "0"), 10, 64)
	if err == nil && from == 0 {
		err = m.handle.Sync(ctx, nil)
	}
	if err != nil {
		return "", err
	}
	w := m.Watcher(Prefix(req.Key), from)
	cursor := func() string { return strconv.FormatUint(w.Revision()+1, 10) }
	if from == 0 {
		return cursor(), nil
	}
	for e, err := range w.Events(ctx) {
		if err != nil {
			return cursor(), err
		}
		row := inquiry.Row{Key: e.Key, Number: e.Revision}
		if e.New != nil {
			row = rowOf(*e.New)
		}
		row.Event = e.Type.String()
		if err := yield(row); err != nil {
			return "", err
		}
	}
	return cursor(), nil
}
