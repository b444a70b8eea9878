//go:build system

package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// timeError bounds the error of log time while one clock is a year off: the longest round trip of a clock probe.
const timeError = 5 * time.Second

// timedWorkload runs state machines with timers and session TTLs under a seed's faults. One node's clock
// jumps by a year, and some nodes start at feature level 0.
type timedWorkload struct {
	*Sim
	*timedCounts
	structure id.Structure
	clients   []*timedClient
	hashes    map[api.Position]uint64
	owners    map[api.SessionID]sessionOwner // of sessions with a TTL
	wrong     *node                          // its clock jumps
}

// timedCounts shows that the checks had something to check.
type timedCounts struct{ fired, lost, reads, restores int }

type timedClient struct {
	n       *node
	life    uint64
	m       *raftgroup.Manual
	machine *timed.Machine
	ended   bool
}

func (c *timedClient) runs() bool {
	return c.n.up && c.n.life == c.life && c.n.after == nil && !c.ended
}

type sessionOwner struct {
	client  *timedClient
	session *raftgroup.Session
	done    <-chan struct{}
}

// TestTimersAndSessions checks feature levels, log time, timers and session TTLs under random faults.
func TestTimersAndSessions(t *testing.T) {
	var counts timedCounts
	for seed := *firstSeed; seed < *firstSeed+max(*seeds, 2); seed++ {
		runTimed(t, seed, &counts)
	}
	t.Logf("%+v", counts)
	if min(counts.fired, counts.lost, counts.reads, counts.restores) == 0 {
		t.Error("a part of the workload never happened")
	}
}

func TestTimersAndSessionsReplay(t *testing.T) {
	skipRaced(t)
	if a, b := runTimed(t, *firstSeed, &timedCounts{}), runTimed(t, *firstSeed, &timedCounts{}); a != b {
		t.Errorf("trace %016x, then %016x", a, b)
	}
}

func runTimed(t *testing.T, seed uint64, counts *timedCounts) (trace uint64) {
	t.Helper()
	s, end, err := newSim(Plan{Seed: seed, Groups: 1}, options())
	defer end()
	if err != nil {
		t.Fatal(err)
	}
	w := &timedWorkload{
		Sim: s, timedCounts: counts, structure: id.Structure{15: 200}, wrong: s.nodes[s.rng.IntN(3)],
		hashes: make(map[api.Position]uint64), owners: make(map[api.SessionID]sessionOwner),
	}
	w.start()
	s.runUntil(s.now.Add(s.plan.faulty()), nil)
	s.quiet = true
	s.must(s.calm())
	if s.runUntil(s.now.Add(birthBound), w.converged); !w.converged() {
		s.broken("the state machines do not converge")
		for _, c := range w.clients {
			t.Logf("node %d: %+v; %s", c.n.number, c.machine.State(), c.m.Describe())
		}
		t.Log(strings.Join(s.scene, "\n"))
	}
	if err := errors.Join(s.errs...); err != nil {
		t.Error(err)
	}
	return s.trace.Sum64()
}

func (w *timedWorkload) start() {
	g := api.Genesis{
		Group: id.Group{Structure: w.structure}, Token: api.Token(w.structure), Options: api.Options{Voters: 3, SnapshotEntries: 30},
		Members: map[id.Replica]id.Node{1: w.nodes[0].id, 2: w.nodes[1].id, 3: w.nodes[2].id},
	}
	for _, n := range w.nodes {
		w.must(n.found(g))
	}
	for _, f := range w.plan.schedule() {
		w.after(f.at, func() {
			w.fault(f)
			for _, n := range w.nodes {
				n.clock = 0
			}
			w.wrong.clock = time.Duration(w.rng.IntN(3)-1) * 365 * 24 * time.Hour
		})
	}
	w.poll()
}

// poll drives the state machines, and subscribes on nodes that have none.
func (w *timedWorkload) poll() {
	w.clients = slices.DeleteFunc(w.clients, func(c *timedClient) bool { return !c.runs() })
	for _, n := range w.nodes {
		i := slices.IndexFunc(w.clients, func(c *timedClient) bool { return c.n == n })
		switch {
		case !n.up || n.paused:
			continue
		case i >= 0:
			c := w.clients[i]
			before := c.machine.Restores()
			_, _, c.ended = c.m.Poll()
			w.restores += c.machine.Restores() - before
		case w.chance(0.05):
			w.subscribe(n)
		}
		n.work()
	}
	w.after(w.between(time.Millisecond, 30*time.Millisecond), w.poll)
}

func (w *timedWorkload) subscribe(n *node) {
	c := &timedClient{n: n, life: n.life, machine: &timed.Machine{}}
	c.machine.Observe = func(call timed.Call) { w.checkCall(c, call) }
	ttl := time.Duration(w.rng.IntN(4)) * time.Second
	var err error
	if c.m, err = n.host.SubscribeManually(api.SubscriptionConfig{Structure: w.structure, Machine: c.machine, SessionTTL: ttl, Join: true}); err != nil {
		return
	}
	w.clients = append(w.clients, c)
	tasks{n}.Go(func() {
		for !w.quiet && !c.ended {
			ctx, cancel := tasks{n}.Within(context.Background(), w.between(50*time.Millisecond, 600*time.Millisecond))
			w.act(ctx, c, ttl)
			_ = tasks{n}.Await(ctx, nil)
			cancel()
		}
	})
}

// act makes one request. Its errors are expected, since there are faults.
func (w *timedWorkload) act(ctx context.Context, c *timedClient, ttl time.Duration) {
	sub := c.m.Subscription()
	session, err := sub.Session(ctx)
	if err != nil {
		return
	}
	if ttl > 0 {
		w.owners[session.ID()] = sessionOwner{c, session, session.Done()}
	}
	earliest := w.now.Add(-timeError)
	switch {
	case w.chance(0.02):
		c.m.Leave()
	case w.chance(0.3):
		if sub.ReadBarrier(ctx) == nil {
			if w.reads++; !c.machine.NextDeadline().IsZero() && c.machine.NextDeadline().Before(earliest) {
				w.broken("node %d reads a timer that was due at %s", c.n.number, c.machine.NextDeadline())
			}
		}
	default:
		result, _ := sub.ProposeAndWait(ctx, timed.After(w.between(time.Millisecond, 6*time.Second)))
		if commit, ok := result.(api.Commit); ok && commit.Time.Before(earliest) {
			w.broken("log time lags: %s", commit.Time)
		}
	}
}

func (w *timedWorkload) checkCall(c *timedClient, call timed.Call) {
	w.note(call.Hash)
	if v := c.machine.State().Violation; v != "" {
		w.broken("node %d: %s", c.n.number, v)
	}
	if hash, seen := w.hashes[call.Position]; seen {
		if hash != call.Hash {
			w.broken("node %d got other calls up to %s", c.n.number, call.Position)
		}
		return
	}
	w.hashes[call.Position] = call.Hash
	if call.Time.After(w.now.Add(timeError)) {
		w.broken("log time has jumped to %s", call.Time)
	}
	if call.Session == 0 {
		w.fired++
	}
	if o, known := w.owners[call.Session]; known && call.Change > api.SessionOpened && o.client.runs() {
		if call.Change == api.SessionExpired {
			w.lost++
		}
		// A paused process closes no channel, but must know as soon as it asks.
		if !o.client.n.paused && !closed(o.done) || o.session.Err() == nil {
			w.broken("session %d has %s, and its owner on node %d does not know", call.Session, call.Change, o.client.n.number)
		}
	}
}

// converged reports whether all copies are equal, all timers have fired, and only current sessions are open.
func (w *timedWorkload) converged() bool {
	for _, c := range w.clients {
		s := c.machine.State()
		if !c.runs() || s.Hash != w.clients[0].machine.State().Hash || len(s.Deadlines) > 0 ||
			len(s.Live) != len(w.clients) || !slices.Contains(s.Live, api.SessionID(c.m.Session())) {
			return false
		}
	}
	return len(w.clients) == len(w.nodes)
}
