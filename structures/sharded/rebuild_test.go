package sharded

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/operator"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// TestRecoveryOfOneGroup rebuilds one group of a running store from a copy that has missed a move.
func TestRecoveryOfOneGroup(t *testing.T) {
	long.Only(t)
	const source, destination, stale = 1, 2, 2
	for group, want := range map[int]error{source: nil, destination: ErrInconsistent} {
		t.Run(fmt.Sprint(group), func(t *testing.T) {
			c := start(t, 3, 1, WithShards(1))
			entries, s := c.fill(0, 20), c.stores[0]
			for range maxMoves {
				s.host.moves <- struct{}{}
			}
			modelrig.Is(t, s.member.update(c.ctx, func(m *pb.Map) error { m.Target = 2; return nil }), nil)
			c.settle(0, 1)
			id := copycat.NamedID(c.names()[group])
			modelrig.Eventually(t, func() bool {
				own, _ := c.Nodes[0].DataStructureStatus(id)
				other, here := c.Nodes[stale].DataStructureStatus(id)
				return here && other.Applied > 0 && other.Applied >= own.Applied
			})
			dir := c.Nodes[stale].Status().DataDir
			c.Nodes[stale].Shutdown()
			<-s.host.moves
			modelrig.Is(t, s.Grow(c.ctx, 2), nil)

			cases, _, err := operator.Cases([]string{dir}, false)
			modelrig.Is(t, err, nil)
			cases = slices.DeleteFunc(cases, func(k operator.Case) bool { return k.Structure != id.String() })
			modelrig.Is(t, operator.Rebuild(dir, cases, "test", time.Now(), func(operator.Record) {}), nil)
			c.Start(stale)
			modelrig.Eventually(t, func() bool {
				current := s.member.state.Current()
				return len(current.Rebuilt) == group+1 && !s.member.unaudited(current)
			})
			page, err := s.List(c.ctx, Query{})
			if !errors.Is(err, want) || want == nil && len(page.Entries) != len(entries) {
				t.Errorf("%d of %d keys, and the error %v, want %v", len(page.Entries), len(entries), err, want)
			}
		})
	}
}
