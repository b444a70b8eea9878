package kv

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// answer is an inquiry.Answerer.
func (s *store) answer(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
	m := &Map[string]{store: store{handle: s.handle, state: s.state}, values: base.Stored}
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
	case inquiry.Put, inquiry.PutIf, inquiry.Delete, inquiry.DeleteIf:
		return "", editorOf(ctx, m, req).Answer(req, yield)
	case inquiry.Trim:
		return "", m.trim(ctx, math.MaxUint64)
	case inquiry.TrimAt:
		return "", m.trimThrough(ctx, req.Number)
	case inquiry.DeletePrefix:
		n, err := m.DeleteRange(ctx, Prefix(req.Key))
		if err != nil {
			return "", err
		}
		return "", yield(inquiry.Row{Number: uint64(n)})
	}
	return "", inquiry.ErrUnanswered
}

func rowOf(e Entry[string]) inquiry.Row {
	return inquiry.Row{Key: e.Key, Value: e.Value, Number: e.Revision, Time: e.Expires, Lease: uint64(e.Lease), Session: uint64(e.Session)}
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

func editorOf(ctx context.Context, m *Map[string], req inquiry.Request) base.Editor {
	return base.Editor{
		Get: func(level copycat.ReadLevel) (inquiry.Row, error) {
			e, err := m.Get(ctx, req.Key, level)
			if errors.Is(err, ErrNotFound) {
				return inquiry.Row{}, nil
			}
			return rowOf(e), err
		},
		Write: func(edit inquiry.Edit) (inquiry.Row, error) {
			r, err := answerWrite(ctx, m, req, edit)
			if errors.Is(err, ErrConflict) {
				return inquiry.Row{Refusal: inquiry.Conflict}, nil
			}
			return inquiry.Row{Number: r.Revision, Existed: r.previous != kvstate.Absent}, err
		},
	}
}

// answerWrite may change m's limit. The command has checked the value against its own.
func answerWrite(ctx context.Context, m *Map[string], req inquiry.Request, edit inquiry.Edit) (Result[string], error) {
	switch {
	case req.Op == inquiry.Delete:
		return m.Delete(ctx, req.Key)
	case req.Op == inquiry.DeleteIf:
		return m.CompareAndDelete(ctx, req.Key, edit.Revision)
	case len(req.Value) > structures.MaxValueBytes:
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
	if edit.Keep {
		opts = append(opts, KeepTTL())
	}
	if edit.Lease != 0 {
		opts = append(opts, WithLease(LeaseID(edit.Lease)))
	}
	if edit.Fence != "" {
		opts = append(opts, WithFence(edit.Fence, edit.Token))
	}
	if edit.Compare {
		return m.CompareAndSwap(ctx, req.Key, edit.Revision, req.Value, opts...)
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
	w.oldest = 0 // it continues a running watch, so it may read the spill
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
