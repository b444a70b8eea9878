package kv

import (
	"context"
	"iter"
	"strings"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// Keys iterates over the keys in span, in order, without decoding values.
func (v *View[T]) Keys(span Span) iter.Seq[string] {
	return func(yield func(string) bool) {
		v.entries.Ascend(kvstate.Span(span))(func(key string, _ kvstate.Record) bool { return yield(key) })
	}
}

// List iterates over the keys that start with prefix as if they were paths, in order. Keys that contain
// delimiter after the prefix appear once, cut after that delimiter: with the keys a/b, a/c/d and a/c/e,
// List("a/", "/") yields "a/b" and "a/c/". Its cost does not grow with the keys that it folds. An empty
// delimiter folds none.
func (v *View[T]) List(prefix, delimiter string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for span, more := Prefix(prefix), true; more; {
			more = false
			for key := range v.Keys(span) {
				at := strings.Index(key[len(prefix):], delimiter)
				folded := at >= 0 && delimiter != ""
				if folded {
					key = key[:len(prefix)+at+len(delimiter)]
				}
				if !yield(key) {
					return
				}
				if folded {
					span.Start = Prefix(key).End
					more = span.Start != ""
					break
				}
			}
		}
	}
}

// Keys is [View.Keys] on a view that is taken when the loop starts. If there is none, it yields only the error.
func (m *Map[T]) Keys(ctx context.Context, span Span, level ...copycat.ReadLevel) iter.Seq2[string, error] {
	return m.names(ctx, level, func(v *View[T]) iter.Seq[string] { return v.Keys(span) })
}

// List is [View.List] on a view that is taken when the loop starts. If there is none, it yields only the error.
func (m *Map[T]) List(ctx context.Context, prefix, delimiter string, level ...copycat.ReadLevel) iter.Seq2[string, error] {
	return m.names(ctx, level, func(v *View[T]) iter.Seq[string] { return v.List(prefix, delimiter) })
}

func (m *Map[T]) names(ctx context.Context, level []copycat.ReadLevel, of func(*View[T]) iter.Seq[string]) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		v, err := m.View(ctx, level...)
		if err != nil {
			yield("", err)
			return
		}
		of(v)(func(name string) bool { return yield(name, nil) })
	}
}
