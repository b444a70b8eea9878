package rebalance

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// A listed data center that keeps failing gets its vote back only after ReplaceAfter without a failure.
func TestVoteReturnsAfterReplaceAfter(t *testing.T) {
	t.Parallel()
	members := map[id.Replica]id.Node{1: fixture.NodeN(1), 2: fixture.NodeN(2), 3: fixture.NodeN(3)}
	v := View{
		Now: fixture.T0, Probes: idleNode{}, Self: 1, Config: new(hostenv.WithDefaults(hostenv.Config{ReplaceAfter: time.Minute})), Log: slog.New(slog.DiscardHandler),
		State: grouplog.NewState(id.Group{}, members, grouplog.Options{VoterDataCenters: []string{"a", "b", "c", "d"}}),
	}
	for r := id.Replica(1); r <= 3; r++ {
		v.Progress = append(v.Progress, Progress{Replica: r, State: tracker.StateReplicate, Active: true, HasLog: true, Current: true})
	}
	all := []api.Node{
		{ID: members[1], DataCenter: "a"}, {ID: members[2], DataCenter: "c"}, {ID: members[3], DataCenter: "d"}, {ID: fixture.NodeN(4), DataCenter: "b"},
	}
	b := new(Rebalancer)
	asksWithin := func(d time.Duration, nodes []api.Node) bool {
		v.Nodes = nodes
		for end := v.Now.Add(d); v.Now.Before(end); v.Now = v.Now.Add(time.Second) {
			if slices.Contains(b.Tick(v), Action(AskToHost{Node: fixture.NodeN(4)})) {
				return true
			}
		}
		return false
	}
	for range 3 {
		if asksWithin(59*time.Second, all) || b.CanRest(v) || asksWithin(time.Second, all[:3]) {
			t.Fatalf("a data center that fails each minute gets a replica, or the group quiesces: %s", b.Waits())
		}
	}
	if !asksWithin(62*time.Second, all) {
		t.Errorf("after ReplaceAfter: %s", b.Waits())
	}
}
