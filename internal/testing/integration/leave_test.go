//go:build system

package integration

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

// TestLeave takes two of four nodes out of a cluster, one after the other: what
// they held is elsewhere before they go, and nobody waits out a grace period.
func TestLeave(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		config := func(dc string, peers ...string) *copycat.Config {
			c := testConfig(t, dc, peers...)
			c.ReplaceAfter = 3 * time.Second // so long the last leave waits for a node that could take over
			return c
		}
		first := start(t, config("dc1"))
		nodes := []copycat.CopyCat{first}
		for _, dc := range []string{"dc2", "dc3", "dc3"} {
			nodes = append(nodes, start(t, config(dc, first.Status().GossipAddress)))
		}
		waitStatus(t, first, "four nodes alive", func(s copycat.Status) bool { return alive(s) == 4 })
		id, err := first.AllocateNewDataStructure()
		if err != nil {
			t.Fatal(err)
		}
		stays := nodes[3]
		l := newList(t, stays, id.String())
		l.Propose <- []byte("before")
		l.WaitFor(1)
		waitStatus(t, stays, "three voters", func(s copycat.Status) bool {
			st, ok := structure(s, id.String())
			return ok && hasVoters(st, 3)
		})
		for i, want := range []struct{ voters, learners int }{{3, 0}, {1, 1}} {
			goes := nodes[i]
			gone := goes.Status().NodeID
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			if err := goes.Leave(ctx); err != nil {
				t.Fatalf("node %d: %v", i, err)
			}
			cancel()
			if err := goes.Leave(t.Context()); !errors.Is(err, copycat.ErrClosed) {
				t.Errorf("leaving twice: %v", err)
			}
			waitStatus(t, stays, "the structure and the catalog are whole without it", func(s copycat.Status) bool {
				st, ok := structure(s, id.String())
				return ok && len(st.Voters) == want.voters && len(st.Learners) == want.learners &&
					!slices.Contains(append(st.Voters, st.Learners...), gone) &&
					!slices.ContainsFunc(s.Structures, func(c copycat.StructureStatus) bool { return c.Catalog && slices.Contains(c.Voters, gone) })
			})
			waitStatus(t, stays, "gossip knows that it has left", func(s copycat.Status) bool {
				return !slices.ContainsFunc(s.Nodes, func(n copycat.NodeStatus) bool { return n.NodeID == gone && n.Alive })
			})
		}
		l.Propose <- []byte("after")
		l.WaitFor(2)
		if _, err := nodes[2].AllocateNewDataStructure(); err != nil {
			t.Fatalf("the catalog without its first nodes: %v", err)
		}
	})
}

// TestLastNodeDoesNotLeave: there is nobody to take what it has. It goes on.
func TestLastNodeDoesNotLeave(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cc := start(t, testConfig(t, "dc1"))
		l := newList(t, cc, sampleID)
		l.Propose <- []byte("x")
		l.WaitFor(1)
		var left *copycat.LeaveError
		if err := cc.Leave(t.Context()); !errors.As(err, &left) || !errors.Is(err, copycat.ErrNoOtherNode) || len(left.Structures) != 2 {
			t.Fatalf("the only node left: %v", err)
		}
		if cc.Status().Leaving {
			t.Error("it still says that it leaves")
		}
		l.Propose <- []byte("y")
		l.WaitFor(2)
	})
}

// TestNothingBeginsOnANodeThatLeaves has a leave that cannot end, and asks the
// node for new things meanwhile: each is refused, and nothing of it is left in
// the catalog. A shutdown ends the leave.
func TestNothingBeginsOnANodeThatLeaves(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		a := start(t, testConfig(t, "dc1"))
		b := start(t, testConfig(t, "dc2", a.Status().GossipAddress))
		waitStatus(t, b, "two nodes alive", func(s copycat.Status) bool { return alive(s) == 2 })
		here, err := b.AllocateNewDataStructure(copycat.WithPinnedDataCenters("dc2"), copycat.WithVoters(1))
		if err != nil {
			t.Fatal(err)
		}
		left := make(chan error, 1)
		go func() { left <- b.Leave(t.Context()) }()
		waitStatus(t, b, "it leaves", func(s copycat.Status) bool { return s.Leaving })
		waitStatus(t, a, "the other one knows", func(s copycat.Status) bool {
			return slices.ContainsFunc(s.Nodes, func(n copycat.NodeStatus) bool { return n.Leaving })
		})
		if err := b.Leave(t.Context()); !errors.Is(err, copycat.ErrLeaving) {
			t.Errorf("leave: got %v, want ErrLeaving", err)
		}
		if _, err := b.AllocateNewDataStructure(); !errors.Is(err, copycat.ErrLeaving) {
			t.Errorf("allocate: got %v, want ErrLeaving", err)
		}
		fresh, err := b.NewDataStructureID()
		if err != nil {
			t.Fatal(err)
		}
		if err := b.CreateDataStructure(t.Context(), fresh); !errors.Is(err, copycat.ErrLeaving) {
			t.Errorf("create: got %v, want ErrLeaving", err)
		}
		if _, _, _, _, err := b.SubscribeToDataStructure(fresh, func() ([]byte, error) { return nil, nil }); !errors.Is(err, copycat.ErrLeaving) {
			t.Errorf("subscribe: got %v, want ErrLeaving", err)
		}
		if list, err := a.DataStructures(t.Context()); err != nil || len(list) != 1 || list[0].ID != *here {
			t.Errorf("the catalog has %+v, %v", list, err)
		}
		b.Shutdown()
		var rest *copycat.LeaveError
		if err := <-left; !errors.As(err, &rest) || !errors.Is(err, copycat.ErrClosed) {
			t.Errorf("cut short by a shutdown: %v", err)
		}
	})
}
