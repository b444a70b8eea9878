package replica_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

func TestMain(m *testing.M) {
	replica.NewStageHost = func(cfg hostenv.Config) (replica.StageHost, error) {
		h, err := raftgroup.NewHost(raftgroup.Config(cfg))
		return stageHost{h}, err
	}
	m.Run()
}

// stageHost unwraps the public types of a host.
type stageHost struct{ *raftgroup.Host }

func (h stageHost) Replica(s id.Structure) (*replica.Replica, bool) {
	g, ok := h.Group(s)
	return (*replica.Replica)(g), ok
}

func (h stageHost) Manual(cfg api.SubscriptionConfig) (*subscription.Manual, error) {
	m, err := h.SubscribeManually(cfg)
	if err != nil {
		return nil, err
	}
	return m.Manual, nil
}

func (stageHost) Record(meta []byte) (replica.StageRecord, error) {
	r, err := raftgroup.DecodeReplica(meta)
	return replica.StageRecord{Phase: r.Phase, Snapshot: r.Snapshot}, err
}

func replicaOn(n *rig.Node, s id.Structure) *replica.Replica {
	g, _ := stageHost{n.Host}.Replica(s)
	return g
}

func awaitLeader(c *rig.Cluster, s id.Structure) *rig.Node {
	at := -1
	c.Wait(time.Minute, "a leader", func() bool {
		at = slices.IndexFunc(c.Nodes, func(n *rig.Node) bool { return n.Up() && replicaOn(n, s).Status().IsLeader })
		return at >= 0
	})
	return c.Nodes[at]
}

// TestJointIsLeft begins a membership change and hands the lead over before raft
// has left the joint membership by itself: raft drops that proposal, and would
// try again with the next entry. None comes: nobody proposes anything. The
// transfer comes to nothing, since its target is cut off, and the leader leaves
// the joint membership.
func TestJointIsLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 5, 51)
		s := c.Born(rig.Structure(9), 5, api.Options{Voters: 3})
		leader := awaitLeader(c, s)
		st := replicaOn(leader, s).Status()
		var others []id.Replica
		for r := id.Replica(1); r <= 5; r++ {
			if r != st.Replica {
				others = append(others, r)
			}
		}
		target := st.Voters[others[2]]
		for _, n := range c.Nodes {
			c.Net.Cut(n.ID, target)
			c.Net.Cut(target, n.ID)
		}
		if err := replicaOn(leader, s).StickJoint([2]id.Replica(others[:2]), others[2]); err != nil {
			t.Fatal(err)
		}
		now := func() api.GroupStatus { g, _ := leader.Host.Group(s); return g.Status() }
		c.Wait(10*time.Second, "a joint membership", func() bool { return now().Joint })
		time.Sleep(1500 * time.Millisecond)
		if st := now(); !st.Joint || !st.IsLeader {
			t.Fatalf("left by itself, or not led here any more: nothing is shown by this; %+v", st)
		}
		c.Wait(10*time.Second, "a membership of three voters that is not joint", func() bool {
			st := now()
			return st.IsLeader && !st.Joint && len(st.Voters) == 3
		})
		c.Net.Heal()
	})
}

// TestQuietReplicasReleaseTheirState: what rests holds on to nothing that only busy times
// need. With TestReplicaIsSmall it keeps ten thousand idle structures cheap.
func TestQuietReplicasReleaseTheirState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 3)
		s := c.Born(rig.Structure(9), 3, api.Options{})
		for range 2 {
			c.Wait(time.Minute, "all replicas to quiesce", func() bool {
				return !slices.ContainsFunc(c.Nodes, func(n *rig.Node) bool { return !replicaOn(n, s).Status().Quiet })
			})
			leader := awaitLeader(c, s)
			time.Sleep(time.Second) // of the test's clock: the last step is over
			synctest.Wait()
			if active, leads := replicaOn(leader, s).HeldState(); active || !leads {
				t.Errorf("the leader that rests holds the state of an active replica: %t, want false; of a leader: %t, want true", active, leads)
			}
			for _, n := range c.Nodes {
				if active, leads := replicaOn(n, s).HeldState(); n != leader && (active || leads) {
					t.Errorf("a follower that rests holds the state of an active replica: %t, and of a leader: %t", active, leads)
				}
			}
			leader.Crash(1) // once more behind an election that did not wait for a time-out
			awaitLeader(c, s)
			leader.Start()
		}
	})
}
