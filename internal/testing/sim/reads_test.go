//go:build system

package sim

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

var readSeeds = flag.Uint64("sim.reads", 2, "the number of seeds of TestDistantReads")

// The engine's package wire is internal to it. If these values change, TestDistantReads reaches no path, and fails.
const (
	methodRead = 25
	answerOK   = 0
)

// TestDistantReads checks that reads through a neighbor and overlapping read rounds are linearizable. Six nodes in
// three distant data centers read concurrently under random faults, while the group changes between three and five voters.
// It runs up to ten further seeds if a path or an event has not occurred yet.
func TestDistantReads(t *testing.T) {
	long.Only(t)
	seen := make(map[string]int)
	missing := []string{
		"writes", "answers of a neighbor", "failed requests to a neighbor", "overlaps with 3 voters", "overlaps with 5 voters",
		"changes of voters", "leader changes", "pauses", "partitions",
	}
	for ran := uint64(0); ran < *readSeeds || len(missing) > 0; ran++ {
		if ran == *readSeeds+10 {
			t.Fatalf("not reached: %q", missing)
		}
		if err := runDistantReads(*firstSeed+ran, seen); err != nil {
			t.Fatalf("seed %d: %v", *firstSeed+ran, err)
		}
		missing = slices.DeleteFunc(missing, func(what string) bool { return seen[what] > 0 })
	}
	t.Log(sorted(seen))
}

// distantWorkload runs the programs of delayWorkload without a read delay, and with several readers each.
type distantWorkload struct {
	*delayWorkload
	answered map[readLink]time.Time // when a ReadIndex request last succeeded
	lastRead map[*node]time.Time    // when the latest successful read began
}

type readLink struct{ from, to *node }

func runDistantReads(seed uint64, seen map[string]int) error {
	s, end, err := newSim(Plan{Seed: seed, Groups: 1, Nodes: 6, WAN: true}, options())
	defer end()
	if err != nil {
		return err
	}
	s.structures = []structure{{id: id.Structure{15: 77}, born: true}}
	w := &distantWorkload{
		delayWorkload: &delayWorkload{Sim: s, structure: &s.structures[0], seen: seen, histories: delayHistories{}},
		answered:      map[readLink]time.Time{}, lastRead: map[*node]time.Time{},
	}
	w.startCallers = func(p *delayProgram) {
		for range 3 {
			p.repeat(200*time.Millisecond, func(ctx context.Context) { w.read(ctx, p) })
		}
		p.repeat(w.between(200*time.Millisecond, 2*time.Second), p.write)
	}
	w.run([]uint32{5, 3}[seed%2])
	return errors.Join(s.errs...)
}

func (w *distantWorkload) run(voters uint32) {
	w.runUntil(w.now.Add(3*time.Second), nil)
	first := w.nodes[0]
	inOrder := func([]id.Node) (nodes []id.Node) { // so that every data center gets a voter
		for _, n := range w.nodes {
			nodes = append(nodes, n.id)
		}
		return nodes
	}
	tasks{first}.Go(func() {
		_, err := first.svc.Create(context.Background(), w.structure.id, api.Options{Voters: voters, SnapshotEntries: 50}, inOrder)
		w.must(err)
	})
	w.tend()
	w.awaitReads("before the faults")

	w.net.onCall = w.observeCall
	for _, f := range w.plan.schedule() {
		if f.number%5 == 0 { // with all of them, few reads would find a leader
			w.after(f.at, func() { w.fault(f) })
		}
	}
	w.disturb()
	w.countVoterChanges(int(voters))
	w.runUntil(w.now.Add(w.plan.faulty()), nil)

	w.quiet, w.net.onCall = true, nil
	w.must(w.calm())
	w.awaitReads("after the faults")
}

// awaitReads waits until every node has completed a new read.
func (w *distantWorkload) awaitReads(when string) {
	since := w.now
	done := func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return w.lastRead[n].Before(since) })
	}
	if w.runUntil(since.Add(birthBound), done); !done() {
		w.broken("%s, not all nodes can read", when)
	}
}

// read must see every change that any program had applied before the call. The state only counts the changes, and
// delayProgram.Apply checks their order, so this is linearizability without a search.
func (w *distantWorkload) read(ctx context.Context, p *delayProgram) {
	began, floor := w.now, uint64(len(w.histories.of(w.watch.lives(w.structure.id)).values))
	if p.m.Subscription().ReadBarrier(ctx) != nil {
		return
	}
	w.seen["reads"]++
	w.lastRead[p.n] = began
	if p.count < floor {
		w.failf(p.n, "a stale read of %s has %d changes, want at least %d", w.now.Sub(began), p.count, floor)
	}
}

// disturb adds the events that matter most to reads. A data center that is cut off keeps a learner and its
// neighbor together, and the neighbor may be a deposed leader.
func (w *distantWorkload) disturb() {
	if w.quiet {
		return
	}
	w.after(w.between(500*time.Millisecond, 3*time.Second), w.disturb)
	n, lasts := w.nodes[w.rng.IntN(len(w.nodes))], w.between(100*time.Millisecond, 4*time.Second)
	if !n.up || n.paused {
		return
	}
	switch w.rng.IntN(4) {
	case 0:
		w.seen["partitions"]++
		w.after(lasts, w.cutOff(n.dc))
	case 1:
		w.seen["pauses"]++
		pause := kinds[slices.IndexFunc(kinds, func(k faultKind) bool { return k.name == "pause" })]
		w.after(lasts, pause.begin(w.Sim, particulars{n: n}))
	case 2:
		w.changeLeader(context.Background(), n)
	default:
		change := api.OptionsChange{Options: api.Options{Voters: 3}, Fields: []api.Option{api.OptionVoters}}
		if w.status(n).Options.Voters == 3 {
			change.Options.Voters = 5
		}
		tasks{n}.Go(func() {
			ctx, cancel := tasks{n}.Within(context.Background(), 5*time.Second)
			defer cancel()
			_, _ = n.host.Alter(ctx, w.structure.id, change) // errors are expected, since there are faults
		})
	}
}

func (w *distantWorkload) cutOff(dc string) (heal func()) {
	var links [][2]int
	for _, from := range w.nodes {
		for _, to := range w.nodes {
			if (from.dc == dc) != (to.dc == dc) {
				links = append(links, [2]int{from.number, to.number})
			}
		}
	}
	return w.cut(links...)
}

func (w *distantWorkload) status(n *node) api.GroupStatus {
	status, _ := n.host.GroupStatus(w.structure.id)
	return status
}

// countVoterChanges counts how often the number of voters changes, as the first node sees it.
func (w *distantWorkload) countVoterChanges(voters int) {
	if now := len(w.status(w.nodes[0]).Voters); now != 0 && now != voters {
		w.seen["changes of voters"]++
		voters = now
	}
	w.after(time.Second, func() { w.countVoterChanges(voters) })
}

// observeCall counts the paths that the ReadIndex requests of learners take. A learner asks only for its own
// subscription, so two successful requests that were on one link at once belong to overlapping rounds.
func (w *distantWorkload) observeCall(from, to *node, method uint16) func(answer []byte) {
	caller := w.status(from)
	if method != methodRead || caller.Voter {
		return func([]byte) {}
	}
	leader := w.byID[caller.Voters[caller.Leader]]
	toNeighbor := to.dc == from.dc && leader != nil && leader.dc != from.dc
	link, began := readLink{from, to}, w.now
	return func(answer []byte) {
		var decoded grouppb.Answer
		if answer == nil || decoded.Unmarshal(answer) != nil || decoded.Code != answerOK {
			if toNeighbor {
				w.seen["failed requests to a neighbor"]++
			}
			return
		}
		if toNeighbor && !w.status(to).IsLeader {
			w.seen["answers of a neighbor"]++
		}
		if w.answered[link].After(began) {
			w.seen[fmt.Sprintf("overlaps with %d voters", len(caller.Voters))]++
		}
		w.answered[link] = w.now
	}
}
