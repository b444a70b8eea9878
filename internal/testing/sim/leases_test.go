//go:build system

package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// leaseWorld has three voters that observe sessions, and a fourth node that owns them. The owner's clock
// runs 1/12 slow and the voters' 1/12 fast. Any end of a session that its owner does not know fails the test.
type leaseWorld struct {
	*Sim
	structure id.Structure
	owner     *node
	ttl       time.Duration
	clients   map[*node]*timedClient
	sessions  []sessionOwner
	ended     map[api.SessionID]bool
}

func runLeases(t *testing.T, seed uint64, ttl time.Duration, test func(*leaseWorld)) {
	t.Helper()
	s, end, err := newSim(Plan{Seed: seed, Nodes: 4, Groups: 1}, options())
	defer end()
	if err != nil {
		t.Fatal(err)
	}
	s.quiet = true
	w := &leaseWorld{
		Sim: s, structure: id.Structure{15: 200}, owner: s.nodes[3], ttl: ttl,
		clients: make(map[*node]*timedClient), ended: make(map[api.SessionID]bool),
	}
	g := api.Genesis{
		Group: id.Group{Structure: w.structure}, Token: api.Token(w.structure), Options: api.Options{Voters: 3},
		Members: map[id.Replica]id.Node{1: s.nodes[0].id, 2: s.nodes[1].id, 3: s.nodes[2].id},
	}
	for _, n := range s.nodes {
		n.mono.slew = 1
		s.must(n.found(g))
	}
	w.owner.mono.slew = -1
	w.poll()
	w.await(time.Minute, "a session", func() bool { return len(w.sessions) > 0 })
	w.pass(ttl / 4)
	if len(s.errs) == 0 {
		test(w)
	}
	if err := errors.Join(s.errs...); err != nil {
		t.Error(err)
	}
}

func (w *leaseWorld) pass(d time.Duration) { w.runUntil(w.now.Add(d), nil) }

func (w *leaseWorld) await(limit time.Duration, what string, done func() bool) {
	if w.runUntil(w.now.Add(limit), done); !done() {
		w.broken("waited %s for %s", limit, what)
	}
}

func (w *leaseWorld) poll() {
	for _, n := range w.nodes {
		if !n.up || n.paused {
			continue
		}
		if c := w.clients[n]; c != nil && c.runs() {
			_, _, c.ended = c.m.Poll()
		} else {
			w.subscribe(n)
		}
		n.work()
	}
	w.after(20*time.Millisecond, w.poll)
}

func (w *leaseWorld) subscribe(n *node) {
	c := &timedClient{n: n, life: n.life, machine: &timed.Machine{Observe: w.observe}}
	cfg := api.SubscriptionConfig{Structure: w.structure, Machine: c.machine, Join: true}
	if n == w.owner {
		cfg.SessionTTL = w.ttl
	}
	var err error
	if c.m, err = n.host.SubscribeManually(cfg); err != nil {
		return
	}
	if w.clients[n] = c; n != w.owner {
		return
	}
	tasks{n}.Go(func() {
		for {
			session, err := c.m.Subscription().Session(context.Background())
			if err != nil {
				return
			}
			done := session.Done()
			w.sessions = append(w.sessions, sessionOwner{c, session, done})
			_ = tasks{n}.Await(context.Background(), done)
		}
	})
}

func (w *leaseWorld) observe(call timed.Call) {
	i := slices.IndexFunc(w.sessions, func(o sessionOwner) bool { return o.session.ID() == call.Session })
	if i < 0 || call.Change <= api.SessionOpened || w.ended[call.Session] {
		return
	}
	if w.ended[call.Session] = true; w.sessions[i].client.runs() && !w.owner.paused && !closed(w.sessions[i].done) {
		w.broken("session %d has %s, and its owner does not know", call.Session, call.Change)
	}
}

func (w *leaseWorld) firstEnded() bool { return w.ended[w.sessions[0].session.ID()] }

// restartLeaders crashes and restarts the leader again and again.
// The crash comes grace after the node was found leading.
func (w *leaseWorld) restartLeaders(shortest, longest, grace time.Duration) {
	w.after(w.between(shortest, longest), func() {
		for _, n := range w.nodes[:3] {
			if st, _ := n.host.GroupStatus(w.structure); st.IsLeader {
				w.after(grace, func() {
					n.crash(w.rng)
					w.must(n.start())
				})
			}
		}
		w.restartLeaders(shortest, longest, grace)
	})
}

// suspend stops a node and its monotonic clock, and returns what resumes them.
func (n *node) suspend() (resume func()) {
	n.mono.stoppedAt = n.Now()
	n.pause()
	return func() {
		n.mono.slept, n.mono.stoppedAt = bootClock{n}.Now().Sub(n.mono.stoppedAt), time.Time{}
		n.resume()
	}
}

func TestLeaseUnderSlewedClocks(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 10 * time.Second, time.Minute} {
		runLeases(t, *firstSeed, ttl, func(w *leaseWorld) {
			w.isolate(w.owner)
			w.await(ttl*5/4+time.Second, "the expiry", w.firstEnded)
		})
	}
}

func TestLeaseAfterSuspend(t *testing.T) {
	for _, asks := range []bool{true, false} {
		runLeases(t, *firstSeed, 10*time.Second, func(w *leaseWorld) {
			w.isolate(w.owner) // so that only its clock can tell it
			resume := w.owner.suspend()
			w.await(time.Minute, "the expiry", w.firstEnded)
			resume()
			first := w.sessions[0]
			if asks && first.session.Err() == nil {
				w.broken("the owner relies on its session after the suspend")
			}
			if w.pass(tick); !closed(first.done) {
				w.broken("Done is still open one tick after the suspend")
			}
		})
	}
}

func TestLeaseOfDeadOwnerEndsDespiteElections(t *testing.T) {
	for _, ttl := range []time.Duration{8 * time.Second, time.Minute} {
		runLeases(t, *firstSeed, ttl, func(w *leaseWorld) {
			// A false refusal, or a crash just after its election, can depose a leader before it has repeated the checkpoint.
			// The count then starts again, which is safe and has no bound. TestLeaseUnderOutagesAndElections has both.
			w.trueRefusals = true
			w.restartLeaders(3*time.Second, 4*time.Second, tick)
			if w.pass(12 * time.Second); w.sessions[0].session.Err() != nil {
				w.broken("the elections ended a live owner's session")
			}
			w.owner.crash(w.rng)
			// A leader that restarted after the last checkpoint cannot count the time since then.
			w.await(2*ttl*5/4+8*time.Second, "the expiry", w.firstEnded)
		})
	}
}

// TestLeaseUnderOutagesAndElections has the owner return at any time around its checkpoints and its expiry.
func TestLeaseUnderOutagesAndElections(t *testing.T) {
	const ttl = 4 * time.Second
	for seed := *firstSeed; seed < *firstSeed+max(*seeds, 2); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runLeases(t, seed, ttl, func(w *leaseWorld) {
				w.restartLeaders(time.Second, 2*ttl, 0)
				for range 15 {
					heal := w.isolate(w.owner)
					w.pass(w.between(ttl/4, 2*ttl))
					heal()
					w.pass(w.between(tick, ttl/2))
				}
				if len(w.ended) == 0 {
					w.broken("no session has ended")
				}
			})
		})
	}
}
