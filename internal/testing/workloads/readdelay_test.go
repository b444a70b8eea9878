//go:build system

package workloads

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
	"github.com/copycat-replication/copycat/internal/testing/procrig"
	"github.com/copycat-replication/copycat/structures/kv"
)

const (
	// linkDelay is one way, so a read that takes less than twice as long was served locally.
	linkDelay = 10 * time.Millisecond
	readDelay = 400 * time.Millisecond
)

// delayedMap is a map with a read delay. It is opened again after a deletion.
type delayedMap struct {
	*kv.Map[int]
	cc   copycat.CopyCat
	name string
}

func (m *delayedMap) open(ctx context.Context) (err error) {
	m.Map, err = kv.Open[int](ctx, m.cc, m.name, kv.WithPlacement(copycat.WithReadDelay(readDelay)))
	return err
}

// delayOp is a "get" or "put" of one key, an "alter" of the delay, or a "delete" or "create" of the map.
type delayOp struct {
	Do    string
	Value int
	Delay time.Duration
}

type delayAnswer struct {
	Value int // 0: absent
	Local bool
}

func (m *delayedMap) do(ctx context.Context, q delayOp) (a delayAnswer, err error) {
	switch q.Do {
	case "get":
		began := time.Now()
		e, err := m.Get(ctx, "key")
		if errors.Is(err, kv.ErrNotFound) {
			err = nil
		}
		return delayAnswer{e.Value, time.Since(began) < 2*linkDelay}, err
	case "put":
		_, err = m.Put(ctx, "key", q.Value)
	case "alter":
		err = m.cc.AlterDataStructure(ctx, copycat.NamedID(m.name), copycat.WithReadDelay(q.Delay))
	case "delete":
		err = m.cc.DeleteDataStructure(ctx, copycat.NamedID(m.name))
	case "create":
		err = m.cc.CreateDataStructure(ctx, copycat.NamedID(m.name), copycat.WithReadDelay(readDelay))
	}
	return a, err
}

var readDelayWorkload = workload[*delayedMap, delayOp, delayAnswer]{
	name: "read-delay",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*delayedMap, error) {
		m := &delayedMap{cc: cc, name: name}
		return m, m.open(ctx)
	},
	do: func(ctx context.Context, m *delayedMap, q delayOp) (delayAnswer, error) {
		for retry := time.Tick(pace); ; <-retry {
			if m.Map != nil {
				if a, err := m.do(ctx, q); !errors.Is(err, copycat.ErrDeleted) {
					return a, err
				}
			}
			if err := m.open(ctx); err != nil && !errors.Is(err, copycat.ErrDeleted) {
				return delayAnswer{}, err
			}
		}
	},
}

type delayClient = client[delayOp, delayAnswer]

func startDelayed(t *testing.T) *cluster[delayOp, delayAnswer] {
	return startWith(t, readDelayWorkload, procrig.Options{SnapshotEntries: 5, Link: netproxy.Link{Delay: linkDelay}})
}

// checkDelayed checks that the history is linearizable, and that it had many local reads.
func checkDelayed(t *testing.T, history []operation[delayOp, delayAnswer]) {
	t.Helper()
	checkLinearizable(t, history, 0, func(value int, op operation[delayOp, delayAnswer]) []int {
		switch {
		case op.Input.Do == "put" || op.Input.Do == "delete":
			return []int{op.Input.Value}
		case op.Input.Do == "get" && op.Outcome == succeeded && op.Answer.Value != value:
			return nil
		}
		return []int{value}
	})
	calls, local := make(map[string]int), 0
	for _, op := range history {
		if calls[op.Input.Do]++; op.Answer.Local {
			local++
		}
	}
	if t.Logf("%v, %d local reads", calls, local); local <= calls["get"]/3 {
		t.Error("too few reads were local")
	}
}

// TestReadDelay reads a map under faults, while it is written and its read delay is raised and lowered.
func TestReadDelay(t *testing.T) {
	delays := []time.Duration{readDelay / 2, readDelay, 2 * readDelay}
	c := startDelayed(t)
	c.run(func(c *delayClient) bool {
		q := delayOp{Do: "get"}
		switch n := c.random.IntN(100); {
		case n < 5:
			q = delayOp{Do: "put", Value: c.unique()}
		case n == 5:
			if c.random.IntN(3) == 0 {
				c.call(delayOp{Do: "alter"}) // off, but not for long
			}
			q = delayOp{Do: "alter", Delay: delays[c.random.IntN(len(delays))]}
		}
		_, ok := c.call(q)
		return ok
	})
	checkDelayed(t, c.history)
	c.Wait(time.Minute, "a snapshot", func() (bool, string) {
		st, err := c.Nodes[0].Status()
		x, _ := st.Structure(c.structure.ID)
		return err == nil && x.Snapshot > 0, "none yet"
	})
}

// TestReadDelayAndDeletion deletes a map and creates it again, while a node that reads locally is cut off or stopped.
func TestReadDelayAndDeletion(t *testing.T) {
	c := startDelayed(t)
	for _, f := range faults(c.Rig)[1:] {
		victim := c.Others(c.Leader(c.structure))[0]
		writer, reader := c.connect(c.Others(victim)[0]), c.connect(victim)
		c.AwaitVoters(c.structure, len(c.Nodes))
		writer.must(delayOp{Do: "alter", Delay: 5 * readDelay}) // outlasts a deletion that would not wait
		writer.must(delayOp{Do: "put", Value: writer.unique()})

		var local atomic.Int64
		var reading sync.WaitGroup
		ctx, stop := context.WithCancel(t.Context())
		reading.Go(func() {
			for tick := time.Tick(linkDelay); ctx.Err() == nil && !reader.gone; <-tick {
				if a, _ := reader.call(delayOp{Do: "get"}); a.Local {
					local.Add(1)
				}
			}
		})
		t.Cleanup(func() { victim.Kill(); reading.Wait() })
		readsLocally := func() {
			want := local.Load() + progressSteps
			c.Wait(time.Minute, "local reads", func() (bool, string) { return local.Load() >= want, "too few" })
		}
		readsLocally()
		healed := c.Fault("%s of node %d", f.name, victim.Number)
		f.inject(victim)
		writer.must(delayOp{Do: "delete"})
		writer.must(delayOp{Do: "create"})
		writer.must(delayOp{Do: "put", Value: writer.unique()})
		f.heal(victim)
		healed()
		readsLocally()
		stop()
		reading.Wait()
		c.AwaitVoters(c.structure, len(c.Nodes))
	}
	checkDelayed(t, c.history)
}
