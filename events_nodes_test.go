package copycat

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestNodeEventsAndNames(t *testing.T) {
	t.Parallel()
	first := start(t, testConfig(t, "dc1"))
	plain, withNodes := first.Events(100), first.Events(100).WithNodes()
	cfg := testConfig(t, "dc2")
	cfg.NodeName, cfg.NonVoting, cfg.PeersToContact = "zürich-2", true, []string{first.Status().GossipAddress}
	second := start(t, cfg)
	self := second.Status()
	await := func(kind EventKind) {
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
	await(EventNodeJoined)
	nodes := first.Status().Nodes
	if self.NodeName != cfg.NodeName || !slices.ContainsFunc(nodes, func(n NodeStatus) bool { return n.NodeName == cfg.NodeName }) {
		t.Errorf("the node calls itself %q, and its peer lists %+v", self.NodeName, nodes)
	}
	if err := second.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	await(EventNodeDown)

	plain.Close()
	for e := range plain.C {
		if e.Structure.IsZero() {
			t.Errorf("a subscription that did not ask got %+v", e)
		}
	}
}

func TestInvalidNodeName(t *testing.T) {
	for _, name := range []string{"a\x1b[2J", "\xff", strings.Repeat("n", 65)} {
		cfg := testConfig(t, "dc1")
		cfg.NodeName = name
		if _, err := NewCopyCat(cfg); !errors.Is(err, ErrConfig) {
			t.Errorf("NodeName %q: %v", name, err)
		}
	}
}
