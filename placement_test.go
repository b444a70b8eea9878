package copycat

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/raftgroup"
)

func TestUnknownPinIsNamed(t *testing.T) {
	t.Parallel()
	n := start(t, testConfig(t, "oslo"))
	if err := n.CreateDataStructure(t.Context(), &ID{1}); err != nil {
		t.Fatal(err)
	}
	named := func(err error) bool {
		return errors.Is(err, ErrNoNodes) && strings.Contains(err.Error(), "osloo") && strings.Contains(err.Error(), `["oslo"]`)
	}
	waitStatus(t, n, "an error that names the pin", func(Status) bool {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		return named(n.CreateDataStructure(ctx, &ID{2}, WithPinnedDataCenters("osloo")))
	})
	if err := n.AlterDataStructure(t.Context(), &ID{1}, WithPinnedDataCenters("osloo")); err != nil {
		t.Fatal(err)
	}
	waitStatus(t, n, "a condition that names the pin", func(Status) bool {
		return slices.ContainsFunc(n.(*node).observeConditions(), func(c Condition) bool { return c.Kind == ConditionUnknownDataCenter && named(c.Cause) })
	})
}

func TestGrowthBlocked(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters, wished, established, newcomers int
		blocked                                bool
	}{
		{1, 3, 2, 0, false}, {1, 3, 2, 1, true}, {1, 1, 3, 0, false}, {3, 5, 4, 0, false}, {3, 5, 3, 2, false}, {3, 5, 5, 0, true},
	} {
		g := &raftgroup.GroupStatus{IsLeader: true, Options: raftgroup.Options{Voters: uint32(c.wished)}, Voters: map[id.Replica]id.Node{}}
		for r := range c.voters {
			g.Voters[id.Replica(r+1)] = id.Node{}
		}
		nodes := append(slices.Repeat([]placement.Node{{Newcomer: true}}, c.newcomers), make([]placement.Node, c.established)...)
		found := misplaced(slices.Values([]*raftgroup.GroupStatus{g, g}), nodes)
		if blocked := len(found) == 1 && errors.Is(found[0].Cause, ErrUnderReplicated); blocked != c.blocked {
			t.Errorf("%+v: %v", c, found)
		}
	}
}
