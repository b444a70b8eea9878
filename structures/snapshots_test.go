package structures_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/value"
)

// spread makes so many calls from 256 goroutines.
func spread(t *testing.T, calls int, call func(i int) error) {
	const callers = 256
	var calling sync.WaitGroup
	for caller := range callers {
		calling.Go(func() {
			for i := caller; i < calls; i += callers {
				if err := call(i); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	calling.Wait()
}

// A new handle replays the changes after the last snapshot.
func TestSmallStateHasAShortLog(t *testing.T) {
	long.Medium(t)
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		ctx, cc := t.Context(), c.Node(0)
		l := modelrig.Must(lock.Open(ctx, cc, "lock"))(t)
		counter := modelrig.Must(value.OpenCounter(ctx, cc, "counter"))(t)
		q := modelrig.Must(queue.Open[int](ctx, cc, "queue"))(t)
		for range 2 {
			for range 600 {
				modelrig.Is(t, modelrig.Must(l.Lock(ctx))(t).Unlock(ctx), nil)
			}
			spread(t, 5000, func(int) error { return modelrig.Err(counter.Add(ctx, 1)) })
			for range 400 {
				modelrig.Must(q.Put(ctx, 1))(t)
				modelrig.Is(t, modelrig.Must(q.Take(ctx))(t).Ack(ctx), nil)
			}
			time.Sleep(5 * time.Second)
			for _, name := range []string{"lock", "counter", "queue"} {
				if s, _ := cc.DataStructureStatus(copycat.NamedID(name)); s.Commits < 1200 || s.Commits-s.Snapshot >= 1024 {
					t.Errorf("%s: the snapshot covers %d of %d changes", name, s.Snapshot, s.Commits)
				}
			}
		}
	})
}

func TestSmallPutsDoNotResendALargeMap(t *testing.T) {
	long.Only(t)
	virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) {
		ctx, large := t.Context(), strings.Repeat("x", 64<<10)
		sent := func(keys int) int64 {
			m := modelrig.Must(kv.Open[string](ctx, c.Node(0), fmt.Sprint(keys)))(t)
			spread(t, keys, func(i int) error { return modelrig.Err(m.Put(ctx, fmt.Sprint("large/", i), large)) })
			var before int64
			for range 2 { // the first round leads to the first snapshot
				before = c.Net.Sent()
				spread(t, 105_000, func(i int) error { return modelrig.Err(m.Put(ctx, fmt.Sprint("small/", i%100), "v")) })
				time.Sleep(20 * time.Second)
			}
			return c.Net.Sent() - before
		}
		if empty, full := sent(0), sent(400); full > 2*empty {
			t.Errorf("the puts send %d bytes in an empty map, and %d in one of 26 MB", empty, full)
		}
	})
}

// A program that runs for less time than a snapshot takes must not replay a longer log at each start.
func TestShortProgramReplaysABoundedLog(t *testing.T) {
	long.Medium(t)
	const due, each = 40, 30
	for name, c := range map[string]struct {
		nodes   int
		writing time.Duration
		isKill  bool
	}{
		"alone":                {nodes: 1},
		"alone, slow snapshot": {nodes: 1, writing: 5 * time.Second},
		"alone, killed":        {nodes: 1, isKill: true},
		"the only subscriber":  {nodes: 3, writing: 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = due }
			virtual.Run(t, virtual.Options{Nodes: c.nodes, Configure: configure}, func(t *testing.T, cluster *virtual.Cluster) {
				cluster.DelaySnapshots(c.writing)
				for run := range uint64(6) {
					counter := modelrig.Must(value.OpenCounter(t.Context(), cluster.Node(0), "counter"))(t)
					s, _ := cluster.Node(0).DataStructureStatus(copycat.NamedID("counter"))
					if replayed := run*each - s.Snapshot; replayed >= due+each {
						t.Fatalf("start %d replays %d changes", run, replayed)
					}
					for range each {
						modelrig.Must(counter.Add(t.Context(), 1))(t)
					}
					if c.isKill {
						time.Sleep(400 * time.Millisecond) // less than the leader's pause between two checks
						cluster.Kill(0)
					} else {
						cluster.Shutdown(0)
					}
					cluster.Restart(0)
				}
			})
		})
	}
}
