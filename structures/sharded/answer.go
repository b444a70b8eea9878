package sharded

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shard"
	"github.com/copycat-replication/copycat/structures/kv"
)

// answerPage is how many keys one answer to inquiry.List has at most.
const answerPage = 2000

// answer is an inquiry.Answerer.
func (s *Store[T]) answer(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
	stored := &Store[string]{values: base.Stored, member: s.member, host: s.host, router: s.router, ctx: s.ctx, stop: s.stop}
	if c := s.router.client; c != nil && c.grown {
		heads, err := askHeads(ctx, s.router, c.shards)
		if err != nil {
			return "", s.wrap(string(req.Op), err)
		}
		if slices.ContainsFunc(heads, func(h *pb.Head) bool { return h.Shards != c.shards || h.Progress.Layout != c.shards }) ||
			c.shards != s.router.settled() || shard.Audit(heads, s.member.state.Current().Initial) != nil {
			return answerOverlapping(ctx, stored, heads, req, yield)
		}
	}
	switch req.Op {
	case inquiry.Get:
		e, _, err := stored.Get(ctx, req.Key, copycat.Linearizable)
		if errors.Is(err, ErrNotFound) {
			return "", nil
		} else if err != nil {
			return "", err
		}
		return "", yield(rowOf(e))
	case inquiry.List:
		return answerList(ctx, stored, req, yield)
	case inquiry.Watch:
		return answerWatch(ctx, stored, req, yield)
	case inquiry.Trim:
		return "", s.wrap("compact", trimShards(ctx, s.router))
	case inquiry.Put, inquiry.PutIf, inquiry.Delete, inquiry.DeleteIf:
		return "", editorOf(ctx, stored, req).Answer(req, yield)
	}
	return "", inquiry.ErrUnanswered
}

func editorOf(ctx context.Context, s *Store[string], req inquiry.Request) base.Editor {
	return base.Editor{
		Get: func(level copycat.ReadLevel) (inquiry.Row, error) {
			e, _, err := s.Get(ctx, req.Key, level)
			if errors.Is(err, ErrNotFound) {
				return inquiry.Row{}, nil
			}
			return rowOf(e), err
		},
		Write: func(edit inquiry.Edit) (inquiry.Row, error) {
			r, err := answerWrite(ctx, s, req, edit)
			if errors.Is(err, ErrConflict) {
				return inquiry.Row{Refusal: inquiry.Conflict}, nil
			}
			return inquiry.Row{Number: r.Revision, Existed: r.Existed}, err
		},
	}
}

func answerWrite(ctx context.Context, s *Store[string], req inquiry.Request, edit inquiry.Edit) (Result, error) {
	var opts []WriteOption
	if edit.Compare {
		opts = append(opts, IfRevision(edit.Revision))
	}
	if req.Op == inquiry.Delete || req.Op == inquiry.DeleteIf {
		return s.Delete(ctx, req.Key, opts...)
	}
	if req.TTL != 0 {
		opts = append(opts, WithTTL(req.TTL))
	}
	if edit.Keep {
		opts = append(opts, func(_ *pb.Write, change *kvpb.Write) error { return kv.KeepTTL()(change) })
	}
	return s.Put(ctx, req.Key, req.Value, opts...)
}

func rowOf(e Entry[string]) inquiry.Row {
	return inquiry.Row{Key: e.Key, Value: e.Value, Number: e.Revision, Time: e.Expires}
}

// answerOverlapping reads a restored store in which two shards may claim a key. A listing prefers the
// destination, as the first server will.
func answerOverlapping(ctx context.Context, s *Store[string], heads []*pb.Head, req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
	if req.Op != inquiry.Get && req.Op != inquiry.List {
		return "", s.wrap(string(req.Op), errors.New("keys were moving when the store was backed up or rebuilt: until a server has opened the store, it can only be read"))
	}
	var lost []*pb.Range
	if initial := s.member.state.Current().Initial; len(shard.Reconcile(heads, initial)) == 0 {
		lost = shard.Audit(heads, initial)
	}
	if req.Op == inquiry.List {
		cursor, err := answerList(ctx, s, req, yield)
		if err == nil && cursor == "" && lost != nil {
			err = s.wrap("list", ErrInconsistent)
		}
		return cursor, err
	}
	if shard.Covers(lost, shardset.Point(req.Key)) {
		return "", s.wrap("get", ErrInconsistent)
	}
	page, err := s.List(ctx, Query{Prefix: req.Key, Limit: 1})
	if len(page.Entries) > 0 && page.Entries[0].Key == req.Key {
		err = yield(rowOf(page.Entries[0]))
	}
	return "", err
}

// answerList has the last key as its cursor.
func answerList(ctx context.Context, s *Store[string], req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
	page, err := s.List(ctx, Query{Prefix: req.Key, After: req.Cursor, Limit: int(min(cmp.Or(req.Limit, answerPage), answerPage))})
	for i, e := range page.Entries {
		if !req.Values {
			e.Value = ""
		}
		if err := yield(rowOf(e)); errors.Is(err, inquiry.ErrFull) && i > 0 {
			return page.Entries[i-1].Key, nil
		} else if err != nil {
			return "", err
		}
	}
	return page.Next, err
}

func answerWatch(ctx context.Context, s *Store[string], req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
	w, err := s.watch(ctx, req.Key, Cursor(req.Cursor), true)
	if err != nil {
		return req.Cursor, err
	}
	defer w.Close()
	for req.Cursor != "" {
		e, err := w.Next(ctx)
		if err != nil {
			return string(w.Cursor()), err
		}
		row := rowOf(e.Entry)
		row.Event = e.Type.String()
		if err := yield(row); err != nil {
			return "", err
		}
	}
	return string(w.Cursor()), nil
}
