package replica

import (
	"testing"
	"time"
)

// In each test, a subscriber must not receive a change that another leader could still overwrite.

func TestLearnersDoNotCountForAHint(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaaaa", voters: 3})
	s.node(1).still, s.node(3).still = true, true
	s.write(2, "new")
	s.expect(2, "first")
	s.node(1).still = false
	s.awaitState(time.Second, 2, "first new")
}

// Node 3 has a hint for entries that it never received. The next leader puts others at those indexes.
func TestHintEndsWithItsTerm(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abc"})
	s.holdOnly(link{kind: "appends"})
	s.write(1, "lost", "lost", "lost")
	s.isolate(1)
	s.holdOnly(link{kind: "hints"})
	s.elect(2, 3)
	s.node(2).still = true
	s.write(2, "new")
	s.expect(3, "first")
	s.node(2).still = false
	s.awaitState(time.Second, 3, "first new")
}

// This is figure 8 of the Raft paper. Node 1 leads again and copies its old entry to node 3. Two of three voters
// then have that entry, but node 2 has one of a later term in its place, and can still be elected.
func TestNoHintForEntriesOfEarlierTerms(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abc"})
	s.isolate(1)
	s.write(1, sized("lost", oversizedChange))
	s.holdOnly(link{from: 2, kind: "appends"})
	s.elect(2, 3)
	s.cuts = nil
	s.isolate(2)
	copied := false
	s.onSend = func(p *parcel) error {
		if entries := p.raft.GetEntries(); p.from == 1 && p.to == 3 && len(entries) > 0 {
			p.pinned = copied // the entries of the new term stay in flight
			copied = copied || len(entries[0].GetData()) >= oversizedChange
		}
		return nil
	}
	s.restart(1)
	s.campaign(1, 3) // by which it learns the term
	s.elect(1, 3)
	if s.pass(time.Second); !copied {
		t.Fatal("node 3 was not sent the old entry")
	}
	s.expect(3, "first")
}

// The relay has a hint for two changes, and only the first on disk. Its learner has both from the leader.
func TestRelayedHintCoversOnlyTheRelaysDisk(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abcb", voters: 3})
	s.holdOnly(link{from: 2, to: 4})
	s.write(1, "gap")
	s.loseHeld() // after a gap, the leader bypasses the relay for a while
	s.holdOnly()
	s.awaitState(time.Second, 4, "first gap")

	s.holdOnly(link{to: 3}, link{from: 2, to: 1})
	s.node(2).still = true
	s.write(1, "one")
	s.holds = append(s.holds, link{to: 2, kind: "appends"})
	s.write(1, "two")
	s.node(2).still = false
	s.settle()
	s.expect(4, "first gap one")
}
