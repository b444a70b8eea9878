package structures_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// writingHandle is one write of a handle, and the handle's Close.
type writingHandle struct {
	write, close func(context.Context) error
	mayRetry     bool // the handle completes or undoes the write in the background, so Close may report ErrNoQuorum
}

func openEveryKindOfHandle(t *testing.T, cc copycat.CopyCat) map[string]writingHandle {
	ctx := t.Context()
	adder := copycat.TypedMachine[int, int, int]{Apply: func(n *int, add int, _ copycat.Commit) int { *n += add; return *n }}
	typed := rig.Must(adder.Subscribe(ctx, cc, copycat.NamedID("typed")))(t)
	channels := rig.Must(copycat.SubscribeToDataStructureWith(ctx, cc, copycat.NamedID("channels"), nil))(t)
	rig.Is(t, channels.Propose(ctx, []byte("first")), nil)
	m, store := rig.Must(kv.Open[int](ctx, cc, "map"))(t), rig.Must(sharded.Open[int](ctx, cc, "store"))(t)
	v, counter := rig.Must(value.Open[int](ctx, cc, "value"))(t), rig.Must(value.OpenCounter(ctx, cc, "counter"))(t)
	log, jobs := rig.Must(eventlog.Open[int](ctx, cc, "log"))(t), openQueue(t, cc)
	l, e := rig.Must(lock.Open(ctx, cc, "lock"))(t), rig.Must(election.Open[int](ctx, cc, "election"))(t)
	g := rig.Must(group.Open[int](ctx, cc, "group"))(t)
	keeper := rig.Must(copycat.KeepOpen(ctx, cc, func(ctx context.Context, cc copycat.CopyCat) (*queue.Queue[int], error) {
		return queue.Open[int](ctx, cc, "kept", queue.WithTTL(time.Hour))
	}))(t)
	kept := rig.Must(keeper.Get(ctx))(t)
	rig.Must(kept.Put(ctx, 1))(t)
	job := rig.Must(kept.Take(ctx))(t)
	return map[string]writingHandle{
		"TypedMachine": {write: func(ctx context.Context) error { return rig.Err(typed.Propose(ctx, 1)) }, close: typed.Unsubscribe},
		"Channels":     {write: func(ctx context.Context) error { return channels.Propose(ctx, []byte("a")) }, close: channels.Unsubscribe},
		"map":          {write: func(ctx context.Context) error { return rig.Err(m.Put(ctx, "k", 1)) }, close: m.Close},
		"sharded":      {write: func(ctx context.Context) error { return rig.Err(store.Put(ctx, "k", 1)) }, close: store.Close},
		"value":        {write: func(ctx context.Context) error { return rig.Err(v.Set(ctx, 1)) }, close: v.Close},
		"counter":      {write: func(ctx context.Context) error { return rig.Err(counter.Add(ctx, 1)) }, close: counter.Close},
		"log":          {write: func(ctx context.Context) error { return rig.Err(log.Append(ctx, 1)) }, close: log.Close},
		"queue":        {write: func(ctx context.Context) error { return rig.Err(jobs.Put(ctx, "a")) }, close: jobs.Close},
		"lock":         {write: func(ctx context.Context) error { return rig.Err(l.Lock(ctx)) }, close: l.Close, mayRetry: true},
		"election":     {write: func(ctx context.Context) error { return rig.Err(e.Campaign(ctx, 1)) }, close: e.Close, mayRetry: true},
		"group":        {write: func(ctx context.Context) error { return rig.Err(g.Join(ctx, "m", 1)) }, close: g.Close, mayRetry: true},
		"KeepOpen":     {write: job.Ack, close: keeper.Close, mayRetry: true},
	}
}

func TestCloseWithoutQuorumSkipsWritesWithAnUnknownOutcome(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		handles := openEveryKindOfHandle(t, c.Node(1))
		rig.Is(t, c.Node(1).WaitHealthy(t.Context()), nil)
		c.Isolate(1)
		closings := map[string]func() (bool, error){}
		for name, h := range handles {
			closings[name] = rig.Go(func() (writeFailed bool, _ error) {
				writing, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				closing, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				return h.write(writing) != nil, h.close(closing)
			})
		}
		for name, closing := range closings {
			writeFailed, err := closing()
			isReported := handles[name].mayRetry && errors.Is(err, copycat.ErrNoQuorum) && !errors.Is(err, context.DeadlineExceeded)
			if !writeFailed || err != nil && !isReported {
				t.Errorf("%s: the write has failed: %t, and Close has returned %v", name, writeFailed, err)
			}
		}
	})
}
