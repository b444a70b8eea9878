package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// TestRestartWaitsForItsWrites: a replica has stopped while the frame of a snapshot is with the log store. It does
// not start again behind an older snapshot before that is answered: its record would forget the newer one.
func TestRestartWaitsForItsWrites(t *testing.T) {
	t.Parallel()
	s := newStage(t, 1)
	defer s.finish()
	n := s.nodes[0]
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(n.start())
	must(s.found(api.Genesis{Group: id.Group{Structure: id.Structure{7}}, Members: map[id.Replica]id.Node{1: n.id}, Token: api.Token{1}, Options: grouplog.Options{SnapshotEntries: 3}}))
	p, tl := &player{s: s, node: n}, &teller{s: s}
	var err error
	p.m, err = n.host.Manual(api.SubscriptionConfig{Structure: s.genesis.Group.Structure, Provider: p.provide, AllowEmpty: true})
	must(err)
	s.players = append(s.players, p)
	g := s.replicaOf(n)
	defer g.host.Stop() // or a restart that does not succeed would keep the stage from finishing
	proposeUntil := func(what string, done func() bool) {
		t.Helper()
		for try := 0; !done(); try++ {
			if try == 100 {
				t.Fatalf("%s does not come", what)
			}
			must(tl.propose(p, []string{"word"}))
			s.pass(time.Second)
			for c, ok, _ := p.m.Poll(); ok; c, ok, _ = p.m.Poll() {
				if c == nil {
					tl.load(p)
				}
			}
		}
	}
	proposeUntil("a snapshot", func() bool { return g.snaps.Held().Index > 0 })
	older := wire.ToldSnapshot{Ref: g.snaps.Held(), ToldIn: g.rn.term()}
	n.frame = true
	proposeUntil("the frame of a newer one", n.adopts)
	newer, _ := g.snaps.Adopting()
	must(s.inStep(n, func(g *Replica) { g.fail(errors.New("a test has it stop")) }))

	var resumed error
	resume := func() {
		resumed = errors.New("no answer")
		n.Go(func() { resumed = g.host.resumeReplica(g, older) })
		s.settle()
	}
	if resume(); !errors.Is(resumed, api.ErrBusy) {
		t.Fatalf("while the frame is under way: %v", resumed)
	}
	n.still = false
	s.settle()
	if resume(); resumed != nil {
		t.Errorf("once the frame is durable: %v", resumed)
	}
	if st := s.replicaOf(n).Status(); st.Failed || st.Snapshot != newer {
		t.Errorf("failed: %t, behind %s; want it to run behind %s", st.Failed, st.Snapshot, newer)
	}
}
