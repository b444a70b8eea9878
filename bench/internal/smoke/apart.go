package smoke

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// Apart starts three nodes that know each other by their addresses alone, as in processes of their own. It has
// the lead handed over, and loads the node that has given it up: so the system has to be a remote.Handover.
func Apart(t *testing.T, command *cli.Command) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	nodes := join(ctx, t, command)
	do := func(s *remote.Server, verb remote.Verb) remote.Answer {
		t.Helper()
		a, err := s.Do(ctx, &remote.Request{Do: verb})
		if err != nil {
			t.Fatalf("%s: %v", verb, err)
		}
		return a
	}
	await := func(what string, cond func() bool) {
		t.Helper()
		for !cond() {
			if err := cli.Pause(ctx, 0.02); err != nil {
				t.Fatalf("waited for %s: %v", what, err)
			}
		}
	}
	leads := func(s *remote.Server) bool { return do(s, remote.DoStatus).Status.Leads }
	var first int
	await("a leader", func() bool { first = slices.IndexFunc(nodes, leads); return first >= 0 })
	next := (first + 1) % len(nodes)
	var asked time.Time
	await("the next leader", func() bool {
		now := slices.IndexFunc(nodes, leads)
		if now >= 0 && now != next && time.Since(asked) >= time.Second { // a hand-over may be given up
			_, err := nodes[now].Do(ctx, &remote.Request{Do: remote.DoHandOver, To: next})
			t.Logf("node %d hands over: %v", now, err)
			asked = time.Now()
		}
		return now == next
	})
	if err := cli.Pause(ctx, 1); err != nil { // as the harness does: not every system tells when all know of it
		t.Fatal(err)
	}
	do(nodes[first], remote.DoLoad)
	do(nodes[first], remote.DoAwait)
	for _, s := range nodes {
		await("changes at each node", func() bool { return do(s, remote.DoStatus).Status.Handed > 0 })
	}
	if r := do(nodes[first], remote.DoStop).Result; r.Ops == 0 || r.Errors.Any() || r.System != command.Name {
		t.Errorf("%s: %d operations, errors %+v", r.System, r.Ops, r.Errors)
	}
}

func join(ctx context.Context, t *testing.T, command *cli.Command) []*remote.Server {
	plan := load.Plan{Nodes: 3, Structures: 1, Payload: 128, Outstanding: 1000, Rate: 100, Proposers: load.AtFollower, Seconds: 3}
	nodes, err := remote.OnLoopback(t.TempDir(), plan)
	if err != nil {
		t.Fatal(err)
	}
	servers := make([]*remote.Server, len(nodes))
	for i := range servers {
		if servers[i], err = command.Server(nil); err != nil {
			t.Fatal(err)
		}
	}
	var joining sync.WaitGroup
	for i, s := range servers {
		place := &remote.Place{Self: i, Dir: t.TempDir(), Nodes: nodes}
		t.Cleanup(func() { _, _ = s.Do(ctx, &remote.Request{Do: remote.DoStop}) }) // it may have stopped
		joining.Go(func() {
			if _, err := s.Do(ctx, &remote.Request{Do: remote.DoJoin, Plan: plan, Place: place}); err != nil {
				t.Errorf("node %d: %v", i, err)
			}
		})
	}
	joining.Wait()
	return servers
}
