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

// farFirstNode probes a cluster whose first node, in the data center "far", is distant from the two others.
type farFirstNode struct{ idleNode }

func (farFirstNode) RoundTrip(from id.Node, dataCenter string) (time.Duration, bool) {
	if from == fixture.NodeN(1) || dataCenter == "far" {
		return 200 * time.Millisecond, true
	}
	return 10 * time.Millisecond, true
}

// Raft clears Active once in each election timeout. Regular writes can meet that moment every time.
func TestAcknowledgedWriteShowsThatAVoterCanLead(t *testing.T) {
	t.Parallel()
	for name, acknowledges := range map[string]bool{"the followers acknowledge": true, "the followers are silent": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			members := map[id.Replica]id.Node{1: fixture.NodeN(1), 2: fixture.NodeN(2), 3: fixture.NodeN(3)}
			v := View{
				Now: fixture.T0, Probes: farFirstNode{}, Self: 1, Log: slog.New(slog.DiscardHandler),
				Config:  new(hostenv.WithDefaults(hostenv.Config{Directory: fixture.Alone{}, Node: members[1], Distant: func(id.Node) bool { return true }})),
				State:   grouplog.NewState(id.Group{}, members, grouplog.Options{}.WithDefaults()),
				Centers: map[id.Node]string{members[1]: "far", members[2]: "home", members[3]: "near"},
			}
			for r := id.Replica(1); r <= 3; r++ {
				v.Nodes = append(v.Nodes, api.Node{ID: members[r], DataCenter: v.Centers[members[r]], Capacity: 1})
				v.Progress = append(v.Progress, Progress{Replica: r, State: tracker.StateReplicate, Active: r == v.Self, HasLog: true, Current: true})
			}
			b := new(Rebalancer)
			var actions []Action
			for range halvedLooks {
				v.Now, v.Commit = v.Now.Add(20*time.Second), v.Commit+1
				for i, pr := range v.Progress {
					if acknowledges || pr.Replica == v.Self {
						v.Progress[i].Match = v.Commit
					}
				}
				b.origins.count(members[2], 1)
				g := pass{View: v}
				b.origins.tick(&g, b)
				actions = append(actions, g.actions...)
			}
			isTransfer := func(a Action) bool { _, is := a.(TransferLeadership); return is }
			if slices.ContainsFunc(actions, isTransfer) != acknowledges {
				t.Errorf("the leader's actions: %v", actions)
			}
		})
	}
}
