package hosttest_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// tap lets a test see or change every message that a host sends.
type tap struct {
	api.Network
	see func(*api.Message)
}

func (t tap) Send(to id.Node, m api.Message) error {
	t.see(&m)
	return t.Network.Send(to, m)
}

func TestIdleTrafficDoesNotGrowWithTheGroups(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		var bytes atomic.Int64
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.Network = tap{cfg.Network, func(m *api.Message) { bytes.Add(int64(len(m.Bytes()))) }}
		}
		c.StartAll()
		groups := uint64(0)
		sentWith := func(total uint64) int64 {
			for ; groups < total; groups++ {
				c.Born(rig.Structure(groups+1), 3, api.Options{})
			}
			awaitQuiet(c)
			time.Sleep(time.Second)
			before := bytes.Load()
			time.Sleep(5 * time.Second)
			return bytes.Load() - before
		}
		few, many := sentWith(4), sentWith(40)
		c.Nodes[2].Stop()
		time.Sleep(2 * time.Second)
		if down := sentWith(40); few == 0 || many > 2*few || down > many {
			t.Errorf("%d bytes with 4 groups, %d with 40, and %d while a node is down", few, many, down)
		}
	})
}

// outage is a group that has quiesced without a follower, whose node had a subscription.
type outage struct {
	*rig.Cluster
	s                      id.Structure
	leader, follower, down *rig.Node
	began                  time.Time
	removed                atomic.Bool // an operator has removed the node
}

func (o *outage) status() api.GroupStatus {
	st, _ := o.leader.Host.GroupStatus(o.s)
	return st
}

// hasVoterOn reports whether the leader lists a voter on a node.
func (o *outage) hasVoterOn(n *rig.Node) bool {
	for _, node := range o.status().Voters {
		if node == n.ID {
			return true
		}
	}
	return false
}

func TestGroupQuiescesWithoutANodeThatIsDown(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T, *outage){
		"it catches up when it returns": func(t *testing.T, o *outage) {
			j := subscribe(t, o.follower, api.SubscriptionConfig{Structure: o.s})
			j.propose("meanwhile", 3)
			o.Wait(time.Second, "the commits", func() bool { return j.count() == 4 })
			awaitQuiet(o.Cluster)
			o.down.Start()
			o.Wait(time.Second, "it to catch up", func() bool { return o.down.Host.Groups()[0].Applied == o.status().Applied })
			awaitQuiet(o.Cluster)
			if st := o.status(); len(st.Missing) > 0 || !st.IsLeader {
				t.Errorf("after its return: %+v", st)
			}
		},
		"it is replaced on time": func(t *testing.T, o *outage) {
			spare := o.Add("spare")
			spare.Start()
			time.Sleep(2 * time.Second)
			awaitQuiet(o.Cluster)
			o.Wait(time.Minute, "its replacement", func() bool { return o.hasVoterOn(spare) })
			if took := time.Since(o.began); took < time.Minute || took > time.Minute+6*time.Second {
				t.Errorf("replaced after %s", took)
			}
		},
		"its session expires, and nobody can replace it": func(t *testing.T, o *outage) {
			o.Wait(time.Minute, "the expiry", func() bool { return o.status().Sessions == 0 })
			if took := time.Since(o.began); took < time.Minute || took > time.Minute+3*time.Second {
				t.Errorf("expired after %s", took)
			}
			time.Sleep(5 * time.Second)
			awaitQuiet(o.Cluster)
			if m, _ := missing(o.Cluster, o.s, o.down); !m.Lost {
				t.Errorf("not given up: %+v", m)
			}
			spare := o.Add("spare")
			spare.Start()
			o.Wait(5*time.Second, "its replacement", func() bool { return o.hasVoterOn(spare) })
		},
		"an operator removes it": func(_ *testing.T, o *outage) {
			o.removed.Store(true)
			o.Wait(3*time.Second, "it to be given up", func() bool {
				m, _ := missing(o.Cluster, o.s, o.down)
				return m.Lost
			})
		},
		"the group is not healthy": func(t *testing.T, o *outage) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			if err := o.follower.Host.AwaitHealthy(ctx, false); err == nil || !strings.Contains(err.Error(), "does not answer its leader") {
				t.Errorf("AwaitHealthy: %v", err)
			}
			if !o.status().Quiet {
				t.Error("the check has woken the group")
			}
		},
		"a second failure is noticed": func(_ *testing.T, o *outage) {
			o.Net.Cut(o.follower.ID, o.leader.ID)
			o.Wait(4*time.Second, "the leader to step down", func() bool { return !o.status().IsLeader })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				o := &outage{Cluster: rig.New(t, 3, 3)}
				o.Tune = func(cfg *raftgroup.Config) {
					cfg.Removed = func(id.Node) bool { return o.removed.Load() }
				}
				o.s = o.Born(rig.Structure(3), 3, api.Options{})
				leader, others := awaitLeader(o.Cluster, o.s)
				o.leader, o.follower, o.down = leader, others[0], others[1]
				j := subscribe(t, o.down, api.SubscriptionConfig{Structure: o.s})
				j.propose("before", 1)
				o.Wait(time.Minute, "a commit", func() bool { return j.count() == 1 })
				awaitQuiet(o.Cluster)
				o.down.Stop()
				o.began = time.Now()
				time.Sleep(12 * time.Second)
				if all, q := quiet(o.Cluster); q != all {
					t.Fatal(o.leader.Host.WhyAwake(o.s))
				}
				test(t, o)
			})
		})
	}
}
