//go:build system

package integration

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/observe/health"
)

// TestAlterDataStructure gives options at the creation of a structure, changes
// one on another node, and finds all of them after a restart.
func TestAlterDataStructure(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cfg := testConfig(t, "dc1")
		a := start(t, cfg)
		b := start(t, testConfig(t, "dc2", a.Status().GossipAddress))
		if _, err := a.AllocateNewDataStructure(copycat.WithPinnedDataCenters("dc1"), copycat.WithPreferredDataCenter("dc2")); !errors.Is(err, copycat.ErrInvalidOptions) {
			t.Fatalf("options that contradict: %v", err)
		}
		s, err := a.AllocateNewDataStructure(copycat.WithVoters(1), copycat.WithPinnedDataCenters("dc1"))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := b.AlterDataStructure(ctx, s, copycat.WithLearnersPerDataCenter(1)); err != nil {
			t.Fatal(err)
		}
		if err := b.AlterDataStructure(ctx, s, copycat.WithPreferredDataCenter("dc2")); !errors.Is(err, copycat.ErrInvalidOptions) {
			t.Fatalf("a leader where no replica may be: %v", err)
		}
		other, err := a.NewDataStructureID()
		if err != nil {
			t.Fatal(err)
		}
		if err := b.AlterDataStructure(ctx, other, copycat.WithVoters(3)); !errors.Is(err, copycat.ErrUnknownStructure) {
			t.Fatalf("a structure that nobody made: %v", err)
		}
		a.Shutdown()
		if err := a.AlterDataStructure(ctx, s, copycat.WithVoters(3)); !errors.Is(err, copycat.ErrClosed) {
			t.Fatalf("on a node that was shut down: %v", err)
		}
		a = start(t, cfg)
		waitStatus(t, a, "the options", func(st copycat.Status) bool {
			r, ok := structure(st, s.String())
			return ok && r.Options.Voters == 1 && r.Options.LearnersPerDataCenter == 1 && reflect.DeepEqual(r.Options.PinnedDataCenters, []string{"dc1"})
		})
	})
}

// TestAlterConfirmsDeletion: a replica says that its group has ended, which the
// catalog knows of a little later. Until then that may be an earlier life of
// the structure: only the catalog tells a caller that it was deleted.
func TestAlterConfirmsDeletion(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		a := start(t, testConfig(t, "dc1"))
		s, err := a.AllocateNewDataStructure(copycat.WithVoters(1))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		n := nodeOf(t, a)
		g, ok := n.Host().Group(*s)
		if !ok {
			t.Fatal("no replica on the only node")
		}
		if _, err := n.Host().EndGroup(ctx, *s, g.Key().Incarnation.Birth); err != nil {
			t.Fatal(err)
		}
		if err := a.AlterDataStructure(ctx, s, copycat.WithPreferredDataCenter("dc1")); !errors.Is(err, copycat.ErrDeleted) {
			t.Errorf("altered what has ended: %v", err)
		}
		if rec, err := n.Catalog().Confirm(ctx, *s); !errors.Is(err, copycat.ErrDeleted) {
			t.Errorf("said to be deleted, and the catalog has %+v, %v", rec, err)
		}
	})
}

// TestContextsThatHaveEnded calls all that takes a context with one that has
// ended: each returns at once, and says so by its documented errors.
func TestContextsThatHaveEnded(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cc := start(t, testConfig(t, "dc1"))
		known, err := cc.AllocateNewDataStructure()
		if err != nil {
			t.Fatal(err)
		}
		unknown, err := cc.NewDataStructureID()
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err = cc.DataStructures(ctx)
		calls := map[string]error{"list": err}
		for name, s := range map[string]*copycat.ID{"known": known, "unknown": unknown} {
			calls["alter "+name] = cc.AlterDataStructure(ctx, s, copycat.WithVoters(1))
			calls["create "+name] = cc.CreateDataStructure(ctx, s)
			calls["delete "+name] = cc.DeleteDataStructure(ctx, s)
		}
		for call, err := range calls {
			if !errors.Is(err, context.Canceled) {
				t.Errorf("%s: %v", call, err)
			}
			if !strings.HasPrefix(call, "alter") && !errors.Is(err, copycat.ErrCatalogUnavailable) {
				t.Errorf("%s: %v is not ErrCatalogUnavailable", call, err)
			}
		}
	})
}

// TestNoNodeForAStructure asks for a structure where there is no node: that has
// an error of its own, since to wait for the catalog would be in vain. It names the
// data center, which may be misspelt.
func TestNoNodeForAStructure(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cfg := testConfig(t, "dc1")
		cfg.JoinTimeout = time.Second
		cc := start(t, cfg)
		if _, err := cc.AllocateNewDataStructure(copycat.WithPinnedDataCenters("atlantis")); !errors.Is(err, copycat.ErrNoNodes) || !strings.Contains(err.Error(), "atlantis") {
			t.Errorf("allocate: got %v, want ErrNoNodes, and atlantis", err)
		}
		s, err := cc.NewDataStructureID()
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := cc.CreateDataStructure(ctx, s, copycat.WithPinnedDataCenters("atlantis")); !errors.Is(err, copycat.ErrNoNodes) || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), s.String()) {
			t.Errorf("create: got %v, want ErrNoNodes with the structure and the context's error", err)
		}
		if err := cc.CreateDataStructure(t.Context(), s, copycat.WithPinnedDataCenters("dc1")); err != nil {
			t.Error(err)
		}
	})
}

// TestHoldersBeginWithTheLeader: a node asks only so many holders for the leader, and the oldest nodes may all
// have learners that know none.
func TestHoldersBeginWithTheLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		older := start(t, testConfig(t, "dc1"))
		newer := start(t, testConfig(t, "dc2", older.Status().GossipAddress))
		s, err := newer.AllocateNewDataStructure(copycat.WithVoters(1), copycat.WithPinnedDataCenters("dc2"))
		if err != nil {
			t.Fatal(err)
		}
		if err := nodeOf(t, older).Host().Join(*s, id.Node{}); err != nil {
			t.Fatal(err)
		}
		waitStatus(t, older, "both holders, the leader first", func(copycat.Status) bool {
			holders := nodeOf(t, older).Peers().Holders(*s)
			return len(holders) == 2 && holders[0].String() == newer.Status().NodeID
		})
	})
}

// TestCreatorOutsideThePins: who only creates a structure does not get its data where that is not to be.
func TestCreatorOutsideThePins(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		inside := start(t, testConfig(t, "eu"))
		outside := start(t, testConfig(t, "us", inside.Status().GossipAddress))
		waitStatus(t, outside, "both nodes", func(s copycat.Status) bool { return len(s.Nodes) == 2 })
		allocated, err := outside.AllocateNewDataStructure(copycat.WithPinnedDataCenters("eu"))
		if err != nil {
			t.Fatal(err)
		}
		created, _ := outside.NewDataStructureID()
		if err := outside.CreateDataStructure(t.Context(), created, copycat.WithPinnedDataCenters("eu")); err != nil {
			t.Fatal(err)
		}
		// A replica of the next one comes here, and would come behind theirs.
		free, err := outside.AllocateNewDataStructure(copycat.WithVoters(1), copycat.WithPreferredDataCenter("eu"))
		if err != nil {
			t.Fatal(err)
		}
		waitStatus(t, outside, "a replica of the one without pins", func(s copycat.Status) bool {
			st, ok := structure(s, free.String())
			return ok && st.Leader != ""
		})
		for _, s := range []*copycat.ID{allocated, created} {
			if st, here := structure(outside.Status(), s.String()); here {
				t.Errorf("it has a replica: %+v", st)
			}
		}
		l := newList(t, outside, created.String()) // a subscription gets one
		l.Propose <- []byte("x")
		l.WaitFor(1)
	})
}

func TestAllocationOptions(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cc := start(t, testConfig(t, ""))
		for _, n := range []int{-1, 0, 9 + 1} {
			if _, err := cc.AllocateNewDataStructure(copycat.WithDataCenterReplicas(n)); !errors.Is(err, copycat.ErrInvalidOptions) {
				t.Errorf("WithDataCenterReplicas(%d): got %v, want ErrInvalidOptions", n, err)
			}
		}
		a, err := cc.AllocateNewDataStructure()
		if err != nil {
			t.Fatal(err)
		}
		b, err := cc.AllocateNewDataStructure(copycat.WithDataCenterReplicas(9))
		if err != nil {
			t.Fatal(err)
		}
		if *a == *b {
			t.Errorf("both are %s", a)
		}
		for _, id := range []*copycat.ID{a, b} { // one node, one voter: it works at once
			l := newList(t, cc, id.String())
			l.Propose <- []byte("x")
			l.WaitFor(1)
		}
	})
}

func TestUnknownPinIsNamed(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := start(t, testConfig(t, "oslo"))
		if err := n.CreateDataStructure(t.Context(), &copycat.ID{1}); err != nil {
			t.Fatal(err)
		}
		named := func(err error) bool {
			return errors.Is(err, copycat.ErrNoNodes) && strings.Contains(err.Error(), "osloo") && strings.Contains(err.Error(), `["oslo"]`)
		}
		waitStatus(t, n, "an error that names the pin", func(copycat.Status) bool {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			return named(n.CreateDataStructure(ctx, &copycat.ID{2}, copycat.WithPinnedDataCenters("osloo")))
		})
		if err := n.AlterDataStructure(t.Context(), &copycat.ID{1}, copycat.WithPinnedDataCenters("osloo")); err != nil {
			t.Fatal(err)
		}
		waitStatus(t, n, "a condition that names the pin", func(copycat.Status) bool {
			return slices.ContainsFunc(nodeOf(t, n).Health().Observe(), func(c health.Condition) bool { return c.Kind == condition.UnknownDataCenter && named(c.Cause) })
		})
	})
}
