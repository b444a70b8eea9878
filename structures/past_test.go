package structures_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/kv"
)

// contentAt returns a map's keys and values at a revision.
func contentAt(ctx context.Context, t *testing.T, m *kv.Map[string], revision uint64) map[string]string {
	t.Helper()
	view, content := rig.Must(m.ViewAt(ctx, revision))(t), map[string]string{}
	rig.Equal(t, view.Revision(), revision)
	for e, err := range view.Range(kv.Span{}) {
		rig.Is(t, err, nil)
		content[e.Key] = e.Value
	}
	rig.Equal(t, view.Len(), len(content))
	return content
}

func TestViewAtOnAnyNode(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		open := func(node int) *kv.Map[string] { return rig.Must(kv.Open[string](ctx, c.Node(node), "map"))(t) }
		writer, reader := open(0), open(2)
		heal := c.Isolate(2)
		first := rig.Must(writer.Batch().Put("a", "1").Put("b", "1").Commit(ctx))(t)
		second := rig.Must(writer.Batch().Put("a", "2").Delete("b").Put("c", "2").Put("a", "3").Commit(ctx))(t)

		rig.Equal(t, contentAt(ctx, t, reader, 0), map[string]string{})
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		rig.Is(t, rig.Err(reader.ViewAt(short, first)), context.DeadlineExceeded)
		heal()
		rig.Equal(t, contentAt(ctx, t, reader, first), map[string]string{"a": "1", "b": "1"})

		c.Stop(2)
		rig.Is(t, rig.Err(reader.ViewAt(ctx, first)), structures.ErrClosed)
		rig.Is(t, c.Start(2), nil)
		reader = open(2)
		rig.Equal(t, contentAt(ctx, t, reader, first), map[string]string{"a": "1", "b": "1"})
		rig.Equal(t, contentAt(ctx, t, reader, second), map[string]string{"a": "3", "c": "2"})
		rig.Is(t, rig.Err(reader.ViewAt(ctx, second+1)), structures.ErrInvalid)
		rig.Is(t, rig.Err(reader.ViewAt(ctx, math.MaxUint64)), structures.ErrInvalid)

		rig.Is(t, reader.SetHistory(ctx, 4, 1<<20), nil)
		compacted, _ := errors.AsType[*kv.CompactedError](rig.Err(reader.ViewAt(ctx, 0)))
		rig.Equal(t, compacted, &kv.CompactedError{Revision: 0, Oldest: first})
		rig.Equal(t, contentAt(ctx, t, reader, first), map[string]string{"a": "1", "b": "1"})
	})
}

func TestViewAtShowsExpiredKeysWithTheirLastDeadline(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		m := rig.Must(kv.Open[string](ctx, c.Node(0), "map"))(t)
		put := rig.Must(m.Put(ctx, "key", "value", kv.WithTTL(time.Second)))(t).Revision
		rig.Is(t, m.Renew(ctx, "key", 2*time.Second), nil)
		renewed := rig.Must(m.Get(ctx, "key"))(t)
		time.Sleep(3 * time.Second)
		rig.Equal(t, rig.Must(rig.Must(m.ViewAt(ctx, put))(t).Get("key"))(t), renewed)
		rig.Equal(t, contentAt(ctx, t, m, put+1), map[string]string{})
	})
}

func TestViewAtAfterAnAccident(t *testing.T) {
	long.Medium(t)
	eachAccident(t, func(t *testing.T, s *scene, a accident) {
		saved := s.put(s.openMap("map"), "saved")
		goBack := a.save(s, []string{"map"})
		lost := s.put(s.openMap("map"), "lost")
		goBack()
		m, kept := s.openMap("map"), map[string]string{}
		rig.Is(t, rig.Err(m.ViewAt(s.ctx, lost)), kv.ErrCompacted)
		resumed := rig.Must(m.View(s.ctx))(t).Revision()
		s.put(m, "new")
		rig.Is(t, rig.Err(m.ViewAt(s.ctx, lost)), kv.ErrCompacted)
		if a.keepsData {
			kept["saved"] = ""
			rig.Equal(t, contentAt(s.ctx, t, m, saved), kept)
		} else {
			rig.Is(t, rig.Err(m.ViewAt(s.ctx, saved)), kv.ErrCompacted)
		}
		rig.Equal(t, contentAt(s.ctx, t, m, resumed), kept)
	})
}

// It measures the whole process, so it is not parallel.
func TestViewAtCostFollowsTheChanges(t *testing.T) {
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		cost := func(keys int) int64 {
			m := rig.Must(kv.Open[string](ctx, c.Node(0), fmt.Sprint(keys)))(t)
			batch := m.Batch()
			for i := range keys {
				batch.Put(fmt.Sprint(i), "old")
			}
			revision := rig.Must(batch.Commit(ctx))(t)
			for i := range 10 {
				rig.Must(m.Put(ctx, fmt.Sprint(i), "new"))(t)
			}
			return allocated(func() {
				for range 100 {
					rig.Must(m.ViewAt(ctx, revision))(t)
				}
			})
		}
		if small, large := cost(2000), cost(20_000); large > 2*small {
			t.Errorf("%d bytes with ten times the keys, and %d before", large, small)
		}
	})
}
