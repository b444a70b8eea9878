package publicapi

import (
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

func (c virtualCluster) export(node int) (*raftgroup.Export, error) {
	x, err := c.Nodes[node].Host.Export(c.T.Context(), c.status(node).Group, nil, nil)
	if err == nil {
		c.T.Cleanup(func() { c.expect(x.Close(), nil) })
	}
	return x, err
}

func TestBackupOutlivesCompactionAndLeaderChange(t *testing.T) {
	inVirtualCluster(t, 10, func(t *testing.T, c virtualCluster) {
		leader := c.leader()
		source := (leader + 1) % 3
		sub := c.subscribe(source, &wordList{})
		words := slices.Repeat([]string{"w"}, 10)
		c.propose(sub, words...)
		c.awaitSnapshot(source, 10)
		c.propose(sub, slices.Repeat([]string{strings.Repeat("x", 100<<10)}, 6)...) // more than is read ahead
		x, err := c.export(source)
		c.expect(err, nil)

		c.Nodes[leader].Stop()
		for range 3 {
			next := c.status(source).Snapshot.Commits + 1
			c.propose(sub, words...)
			c.awaitSnapshot(source, next)
		}
		if info, err := raftgroup.VerifyExport(x, c.id); err != nil || info.Commits != 16 {
			t.Fatalf("%+v, %v", info, err)
		}

		next := c.status(source).Snapshot.Commits + 1
		c.propose(sub, words...)
		c.awaitSnapshot(source, next)
		if log := c.Nodes[source].Log.Groups()[0]; log.Compacted.Index < 40 {
			t.Errorf("the log is still pinned at %d", log.Compacted.Index)
		}
	})
}

func TestBackupRefusesAStaleReplica(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		stale := c.leader()
		sub := c.subscribe((stale+1)%3, &wordList{})
		c.isolate(stale)
		c.propose(sub, "acknowledged")
		_, err := c.export(stale)
		c.expect(err, engine.ErrNotLeader)
		c.Net.Heal()
		x, err := c.export(stale)
		c.expect(err, nil)
		if info, err := raftgroup.VerifyExport(x, c.id); err != nil || info.Commits != 1 {
			t.Fatalf("%+v, %v", info, err)
		}
	})
}
