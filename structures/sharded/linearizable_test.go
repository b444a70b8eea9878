package sharded

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// access is a put, or a get and what it returned.
type access struct {
	put   bool
	value string
}

var register = porcupine.Model{
	Init: func() any { return "v" },
	Step: func(state, input, _ any) (bool, any) {
		a := input.(access)
		return a.put || a.value == state, a.value
	},
}

// Clients run on four servers while shards are added, and a fifth restarts and then leaves. A watcher that
// keeps changing servers must see every version of every key in order.
func TestLinearizableWhileResharding(t *testing.T) {
	long.Only(t)
	const keys, steady = 40, 4
	c := start(t, steady+1, steady+1, WithShards(2))
	c.fill(0, keys)
	c.healthy()
	var (
		clock, puts atomic.Int64
		mu          sync.Mutex
		histories   [keys][]porcupine.Operation
		clients     errgroup.Group
	)
	load, stop := context.WithCancel(c.ctx)
	defer stop()
	w := c.watch(0, "", "")
	pace := time.Tick(500 * time.Microsecond) // keeps the events within the shards' histories
	for client := range 2 * steady {
		s := c.stores[client%steady]
		clients.Go(func() (err error) {
			for ; err == nil && load.Err() == nil; <-pace {
				key, call := rand.N(keys), clock.Add(1)
				a := access{put: rand.N(2) == 0, value: fmt.Sprint(call)}
				if a.put {
					_, err = s.Put(c.ctx, testKey(key), a.value, WithIdempotencyKey(a.value))
					puts.Add(1)
				} else {
					var e Entry[string]
					e, _, err = s.Get(c.ctx, testKey(key), copycat.Linearizable)
					a.value = e.Value
				}
				mu.Lock()
				histories[key] = append(histories[key], porcupine.Operation{ClientId: client, Input: a, Call: call, Return: clock.Add(1)})
				mu.Unlock()
			}
			return err
		})
	}
	seen, updates := int64(0), map[string]uint64{}
	catchUp := func(end int64) {
		for ; seen < end; seen++ {
			e := modelrig.Must(w.Next(c.ctx))(t)
			updates[e.Key]++
			modelrig.Equal(t, e.Version, 1+updates[e.Key])
			if seen%100 == 0 {
				w.Close()
				w = c.watch(rand.N(steady), "", e.Cursor)
			}
		}
	}
	for _, fault := range []func(){
		func() {},
		c.Nodes[steady].Shutdown,
		func() { c.Start(steady); modelrig.Is(t, c.open(steady), nil) },
		func() { modelrig.Is(t, c.stores[steady].Leave(c.ctx), nil) },
	} {
		target := c.stores[0].router.settled() + 2
		grown := make(chan error, 1)
		go func() { grown <- c.stores[0].Grow(c.ctx, int(target)) }()
		fault()
		for len(grown) == 0 {
			modelrig.Equal(t, len(c.list(rand.N(steady), "")), keys)
		}
		modelrig.Is(t, <-grown, nil)
		catchUp(puts.Load() + 100)
	}
	stop()
	modelrig.Is(t, clients.Wait(), nil)
	catchUp(puts.Load())
	for key, history := range histories {
		modelrig.Equal(t, porcupine.CheckOperationsTimeout(register, history, time.Minute), porcupine.Ok)
		modelrig.Equal(t, c.get(0, testKey(key)).Version, 1+updates[testKey(key)])
	}
	t.Logf("%d operations", clock.Load()/2)
}
