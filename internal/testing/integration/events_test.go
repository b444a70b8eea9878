//go:build system

package integration

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

// TestEvents loses the quorum of a structure, and gets it back; a subscription
// that nobody reads does not keep the other from hearing of it.
func TestEvents(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cfgs := []*copycat.Config{testConfig(t, "dc1"), testConfig(t, "dc2"), testConfig(t, "dc3")}
		nodes := []copycat.CopyCat{start(t, cfgs[0])}
		for _, c := range cfgs[1:] {
			c.PeersToContact = []string{nodes[0].Status().GossipAddress}
			nodes = append(nodes, start(t, c))
		}
		waitStatus(t, nodes[0], "three nodes", func(s copycat.Status) bool { return len(s.Nodes) == 3 })
		l := newList(t, nodes[0], sampleID)
		l.Propose <- []byte("x")
		l.WaitFor(1)
		waitStatus(t, nodes[0], "three voters that have everything", func(s copycat.Status) bool {
			r, ok := structure(s, sampleID)
			return ok && hasVoters(r, 3) && len(r.Members) == 3 && r.Leader != "" && r.LeaderDataCenter != ""
		})
		asleep := nodes[0].Events(1)
		defer asleep.Close()
		events := nodes[0].Events(100)
		defer events.Close()
		await := func(kind copycat.EventKind) copycat.Event {
			t.Helper()
			timeout := time.After(2 * time.Minute)
			for {
				select {
				case e := <-events.C:
					if e.Kind == kind && e.Structure.String() == sampleID {
						return e
					}
				case <-timeout:
					t.Fatalf("no event %q within two minutes", kind)
				}
			}
		}
		nodes[1].Shutdown()
		nodes[2].Shutdown()
		if e := await(copycat.EventQuorumLost); e.Catalog || e.Incarnation.Birth == 0 {
			t.Errorf("%+v", e)
		}
		waitStatus(t, nodes[0], "a lost quorum", func(s copycat.Status) bool { r, _ := structure(s, sampleID); return r.QuorumLost && r.Leader == "" })
		nodes[1] = start(t, cfgs[1])
		if e := await(copycat.EventQuorumRegained); e.Node == "" {
			t.Errorf("a quorum without a leader: %+v", e)
		}
		if asleep.Dropped() == 0 {
			t.Error("nothing was dropped for who does not read")
		}
		nodes[0].Shutdown()
		for range events.C { // closed by the end of the node
		}
	})
}

func TestNodeEventsAndNames(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		first := start(t, testConfig(t, "dc1"))
		plain, withNodes := first.Events(100), first.Events(100).WithNodes()
		cfg := testConfig(t, "dc2")
		cfg.NodeName, cfg.NonVoting, cfg.PeersToContact = "zürich-2", true, []string{first.Status().GossipAddress}
		second := start(t, cfg)
		self := second.Status()
		await := func(kind copycat.EventKind) {
			t.Helper()
			for limit := time.After(time.Minute); ; {
				select {
				case e := <-withNodes.C:
					if e.Kind == kind && e.Node == self.NodeID && e.NodeName == cfg.NodeName {
						return
					}
				case <-limit:
					t.Fatalf("no event %q", kind)
				}
			}
		}
		await(copycat.EventNodeJoined)
		nodes := first.Status().Nodes
		if self.NodeName != cfg.NodeName || !slices.ContainsFunc(nodes, func(n copycat.NodeStatus) bool { return n.NodeName == cfg.NodeName }) {
			t.Errorf("the node calls itself %q, and its peer lists %+v", self.NodeName, nodes)
		}
		if err := second.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		await(copycat.EventNodeDown)

		plain.Close()
		for e := range plain.C {
			if e.Structure.IsZero() {
				t.Errorf("a subscription that did not ask got %+v", e)
			}
		}
	})
}

func TestInvalidNodeName(t *testing.T) {
	for _, name := range []string{"a\x1b[2J", "\xff", strings.Repeat("n", 65)} {
		cfg := testConfig(t, "dc1")
		cfg.NodeName = name
		if _, err := copycat.NewCopyCat(cfg); !errors.Is(err, copycat.ErrConfig) {
			t.Errorf("NodeName %q: %v", name, err)
		}
	}
}
