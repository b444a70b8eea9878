package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/relay"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/snapshot"
)

// restingGroup is a follower that has fallen quiet, as far as releaseActiveState looks at it.
func restingGroup() *Replica {
	g := &Replica{host: new(Runtime), self: 2, lead: 1}
	g.restoreActiveState()
	return g
}

func TestRestingFollowerReleasesItsState(t *testing.T) {
	t.Parallel()
	g := restingGroup()
	if g.earlyCampaign.leader != 1 {
		t.Fatalf("the last leader is %d, want 1", g.earlyCampaign.leader)
	}
	held, previous := snapshot.Ref{Index: 9, Term: 2}, snapshot.Ref{Index: 4, Term: 1}
	g.files.SetNamed(held, previous)
	g.snaps.Load(previous, snapshot.Ref{})
	g.snaps.Installing(held)
	g.snaps.Adopted(held)
	g.snaps.LogFollows(fixture.T0)
	g.snaps.SearchEnded(fixture.T0)
	g.releaseActiveState(3)
	if g.activeState != nil || g.leaderState != nil {
		t.Fatal("something is left")
	}
	g.restoreActiveState()
	if g.snaps.Held() != held || g.snaps.Previous() != previous || g.earlyCampaign.leader != 1 {
		t.Fatalf("held %v, previous %v, led by %d", g.snaps.Held(), g.snaps.Previous(), g.earlyCampaign.leader)
	}
}

// TestWhatMattersIsNotReleased: each of these would be lost.
func TestWhatMattersIsNotReleased(t *testing.T) {
	t.Parallel()
	seven := snapshot.Ref{Index: 7}
	for name, change := range map[string]func(*Replica){
		"a session that closes":         func(g *Replica) { g.ending.closing = []closingSession{{session: 1}} },
		"an orphaned session":           func(g *Replica) { g.ending.orphans = map[uint64]time.Time{1: fixture.T0} },
		"a keep-alive":                  func(g *Replica) { g.reads.confirmations = []*leadConfirmation{{keepAlive: true}} },
		"a call that waits":             func(g *Replica) { g.records.waiters = map[[16]byte]recordWaiter{{1}: {}} },
		"where a replica spoke from":    func(g *Replica) { g.senders = map[id.Replica]id.Node{3: {1}} },
		"an append that is relayed":     func(g *Replica) { g.relay.Add(relay.Order{}, 0, g.now) },
		"a read":                        func(g *Replica) { g.reads.confirmations = []*leadConfirmation{{}} },
		"an outsider that was told":     func(g *Replica) { g.prompts = standingPrompts{3: fixture.T0} },
		"a change under way":            func(g *Replica) { g.replacement.old = 3 },
		"another leader than the last":  func(g *Replica) { g.earlyCampaign.leader = 3 },
		"a leader doubted in this term": func(g *Replica) { g.earlyCampaign.term = 3 },
		"a snapshot that is fetched":    func(g *Replica) { g.snaps.FetchToStart(seven) },
		"a snapshot that is wanted":     func(g *Replica) { g.snaps.WantAgain(snapkeeper.Facts{State: fixture.NewTestState()}, seven) },
		"a snapshot that was made": func(g *Replica) {
			g.snaps.Made(snapkeeper.Facts{State: fixture.NewTestState()}, snapkeeper.Product{Ref: seven})
		},
		"a snapshot that is adopted": func(g *Replica) { g.snaps.Installing(seven) },
		"a snapshot not named yet":   func(g *Replica) { g.snaps.Load(seven, snapshot.Ref{}) },
	} {
		g := restingGroup()
		change(g)
		if g.releaseActiveState(3); g.activeState == nil {
			t.Errorf("%s is lost", name)
		}
	}
	g := restingGroup()
	g.role, g.leader.leading = raft.StateLeader, true
	if g.releaseActiveState(3); g.leaderState == nil {
		t.Error("a leader's duties are lost")
	}
}
