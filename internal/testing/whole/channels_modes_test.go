package whole

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/history"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var channelSeeds = flag.Uint64("whole.channels", long.Third[uint64](3), "the number of seeds with stub providers, and with lagging readers")

// TestStubProviders adds writers whose providers return a constant, under the faults and operations of TestSeeds.
func TestStubProviders(t *testing.T) {
	long.Only(t)
	runChannelSeeds(t, func(seed uint64) *plan {
		p := newPlan(seed)
		for _, w := range workloads {
			p.force(false, w.name)
		}
		p.force(true, "stubs")
		return p
	})
}

// TestLaggingReaders floods the log while readers pause and links fail. All changes together have less than 4 MiB,
// and no disk or process fails, so every running reader must receive each change.
func TestLaggingReaders(t *testing.T) {
	long.Only(t)
	runChannelSeeds(t, func(seed uint64) *plan {
		p := fixedPlan(seed, 3, 30*second, "flood", "pauses")
		p.choose(0.4, []string{"handles", "stubs", "encryption", "wan", "move-leader"})
		p.choose(0.4, []string{"isolate", "link", "split", "one-way", "reset"})
		return p
	})
}

func runChannelSeeds(t *testing.T, draw func(seed uint64) *plan) {
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+*channelSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p := draw(seed)
			p.force(true, "channels", "non-voter")
			p.force(true, strings.FieldsFunc(*with, isComma)...)
			p.force(false, strings.FieldsFunc(*without, isComma)...)
			run(t, p)
		})
	}
}

// startSteadySubscriber keeps a copy on the last node until end is called. Faults strike only that node's links.
func (js *journals) startSteadySubscriber(w *world) (end func()) {
	last := w.nodes() - 1
	w.c.Reserve(last)
	c := w.client(w.t.Context(), w.c.Process(last), "channels-steady")
	c.operator = true
	ctx, cancel := context.WithTimeout(c.ctx, recovery)
	defer cancel()
	m, err := js.subscribeMachine(c)(ctx)
	if err == nil {
		err = m.sub.ReadBarrier(ctx)
	}
	if err != nil {
		w.t.Fatalf("the steady subscriber: %v", err)
	}
	var flooding sync.WaitGroup
	flooding.Go(func() { flood(c, m) })
	return func() {
		flooding.Wait()
		js.awaitSnapshot(c)
		_ = c.finish("close", m.Close)
	}
}

// flood writes more entries and bytes than a replica keeps before a snapshot for no particular reader.
// In half of the seeds, it first cuts off a voter.
func flood(c *client, m *machine) {
	const changes, size = 2500, 1024
	c.pause(10*second, 18*second)
	if c.r.IntN(2) == 0 {
		heal := c.c.Isolate(c.r.IntN(c.voters))
		defer heal()
		defer c.pause(5*second, 20*second)
	}
	c.logf("%s floods the log", c.name)
	for i := 0; i < changes && virtual.Sleep(c.ctx, 3*ms); i++ {
		if id, change := m.Propose(history.OpNone, 0, size); m.sub.Send(c.ctx, change) != nil {
			m.Withdraw(id)
		}
	}
}

// awaitSnapshot fails a run in which a snapshot was due and none was taken.
func (js *journals) awaitSnapshot(c *client) {
	for began := time.Now(); time.Since(began) < recovery; time.Sleep(second) {
		if s, _ := c.p.Node.DataStructureStatus(js.id); s.Snapshot > 0 {
			return
		}
	}
	c.violated("no snapshot", "the log was never compacted")
}
