package replica

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// lateGossip never learns that a node is down.
type lateGossip struct{ sceneNode }

func (n lateGossip) Nodes() []api.Node { return n.stageNode.Nodes() }

// The leader quiesces without node 3, which is cut off. Gossip has not told node 2 yet, so only the offer can tell it
// that the subscriber there still needs the log.
func TestOfferWithoutAMemberReleasesNoLog(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa", tune: func(c *hostenv.Config) {
		c.QuietAfter = time.Second
		c.ElectionTicks = 0 // the default: the leader must see an election timeout pass without node 3
		if nodeNumber(c.Node) == 2 {
			c.Directory = lateGossip{c.Directory.(sceneNode)}
		}
	}})
	s.isolate(3)
	s.unlisted = 3
	words := []string{sized("a", 400<<10), sized("b", 400<<10), sized("c", 400<<10)} // more than a trim leaves
	s.write(1, words...)
	s.requestSnapshot()
	s.await(30*time.Second, "quiescence behind a snapshot", func() bool {
		s.expect(1, "first a b c")
		s.expect(2, "first a b c")
		return s.status(1).Quiet && s.status(2).Snapshot.Index > 0
	})
	s.pass(2 * time.Second)

	s.crash(1)
	s.cuts, s.unlisted = nil, 0
	s.await(30*time.Second, "node 2 leads", func() bool { return s.leader() == s.node(2) })
	s.pass(2 * time.Second)
	var got []string
	for m := s.subscriber(3).m; len(got) < len(words); {
		change, ok, _ := m.Poll()
		if !ok || change == nil {
			t.Fatalf("node 3 has received %d of %d changes; a snapshot follows: %t", len(got), len(words), ok)
		}
		got = append(got, string(change))
	}
	if !slices.Equal(got, words) {
		t.Errorf("node 3 has received %q", strings.ReplaceAll(strings.Join(got, " "), ".", ""))
	}
}
