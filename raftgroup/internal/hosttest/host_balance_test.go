package hosttest_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const balancedGroups = 24

// growingCluster has idle groups on three nodes, and three more nodes that have not started.
type growingCluster struct{ *rig.Cluster }

func newGrowingCluster(t *testing.T, centers int, opt api.Options) growingCluster {
	c := growingCluster{rig.New(t, 0, 1)}
	c.Tune = func(cfg *raftgroup.Config) { cfg.Logger, cfg.ReplaceAfter = slog.New(slog.DiscardHandler), time.Hour }
	for i := range 6 {
		if n := c.Add(fmt.Sprint("dc", i%centers)); i < 3 {
			n.Start()
		}
	}
	for i := range uint64(balancedGroups) {
		c.Born(rig.Structure(i+1), int(opt.Voters), opt)
	}
	return c
}

func (c growingCluster) grow() {
	for _, n := range c.Nodes[3:] {
		n.Start()
	}
}

func (c growingCluster) moves() (sum uint64) {
	for _, n := range c.Nodes {
		leaders, voters := n.Host.BalanceMoves()
		sum += leaders + voters
	}
	return sum
}

// settled returns a condition: there were moves, but none in the last 45 s.
func (c growingCluster) settled() func() bool {
	moves, changed := c.moves(), time.Now()
	return func() bool {
		if now := c.moves(); now != moves {
			moves, changed = now, time.Now()
		}
		return moves > 0 && time.Since(changed) > 45*time.Second
	}
}

// count returns, by node, how many replicas match.
func (c growingCluster) count(match func(*api.GroupStatus) bool) []int {
	counts := make([]int, len(c.Nodes))
	for i, n := range c.Nodes {
		for st := range n.Host.Statuses() {
			if match(st) {
				counts[i]++
			}
		}
	}
	return counts
}

// watch fails if a replica matches at any tick within d of virtual time.
func (c growingCluster) watch(d time.Duration, what string, match func(*api.GroupStatus) bool) {
	c.T.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		synctest.Wait()
		if counts := c.count(match); slices.Max(counts) > 0 {
			c.T.Fatalf("%s: %v", what, counts)
		}
	}
}

func TestBalanceIdleGroups(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, tc := range []struct{ centers, voters int }{{1, 3}, {3, 3}, {1, 1}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newGrowingCluster(t, tc.centers, api.Options{Voters: uint32(tc.voters)})
				c.grow()
				c.watch(25*time.Second, "a move just after the start", func(st *api.GroupStatus) bool { return len(st.Learners) > 0 })
				c.watch(time.Minute, "a voter is missing, or an election is needed", func(st *api.GroupStatus) bool {
					return st.Voter && (len(st.Voters) != tc.voters || st.Leader == 0)
				})
				c.Wait(5*time.Minute, "the end of the moves", c.settled())
				leaders := c.count(func(st *api.GroupStatus) bool { return st.IsLeader })
				replicas := c.count(func(*api.GroupStatus) bool { return true })
				for i := range c.Nodes {
					if limit := balancedGroups*tc.voters/6 + 3; replicas[i] > limit || leaders[i] > balancedGroups*tc.centers/6+4 || c.moves() == 0 {
						t.Fatalf("leaders %v and replicas %v after %d moves", leaders, replicas, c.moves())
					}
				}
				c.watch(40*time.Second, "a group is active", func(st *api.GroupStatus) bool { return !st.Quiet })
			})
		})
	}
}

// withoutLoadRPC answers the load RPC as the first release does: as an unknown method.
type withoutLoadRPC struct{ *raftgroup.Host }

func (h withoutLoadRPC) HandleCall(ctx context.Context, from id.Node, method uint16, request []byte) ([]byte, error) {
	if method == wire.MethodLoad {
		method = 0
	}
	return h.Host.HandleCall(ctx, from, method, request)
}

func TestBalancePauses(t *testing.T) {
	long.Only(t)
	t.Parallel()
	// Each case disturbs the cluster and returns the remedy.
	for name, disturb := range map[string]func(growingCluster) func(){
		"down": func(c growingCluster) func() { c.Nodes[2].Stop(); return c.Nodes[2].Start },
		"leaving": func(c growingCluster) func() {
			c.Nodes[5].SetLeaving(true)
			return c.Nodes[5].Stop
		},
		"full": func(c growingCluster) func() {
			c.Nodes[5].FS.SetCapacity(c.Nodes[5].FS.Used() + 1)
			return func() { c.Nodes[5].FS.SetCapacity(1 << 40) }
		},
		"first release": func(c growingCluster) func() {
			c.Nodes[5].Stop()
			c.Wrap = func(n *rig.Node) rig.Handler { return withoutLoadRPC{n.Host} }
			c.Nodes[5].Start()
			return c.Nodes[5].Stop
		},
		"disabled": func(c growingCluster) func() {
			tune := c.Tune
			restart := func(disabled bool) {
				c.Tune = func(cfg *raftgroup.Config) { tune(cfg); cfg.DisableBalancing = disabled }
				c.StopAll()
				c.StartAll()
			}
			restart(true)
			return func() { restart(false) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newGrowingCluster(t, 1, api.Options{Voters: 3})
				c.grow()
				remedy := disturb(c)
				c.watch(80*time.Second, "a move", func(st *api.GroupStatus) bool { return len(st.Learners) > 0 || c.moves() > 0 })
				remedy()
				c.Wait(2*time.Minute, "a move", func() bool { return c.moves() > 0 })
			})
		})
	}
}

// All proposers are on node 0. Its votes and leaders spread inside its data center, and no commit waits for a timeout.
func TestBalanceWithProposers(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, centers := range []int{1, 3} {
		t.Run(fmt.Sprint(centers, " data centers"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newGrowingCluster(t, centers, api.Options{Voters: 3})
				c.Net.KeepOrder()
				c.Net.SetLatency(10 * time.Millisecond)
				c.grow()
				var writers sync.WaitGroup
				defer writers.Wait()
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				for i := range uint64(balancedGroups) {
					writers.Go(func() { c.write(ctx, rig.Structure(i+1)) })
				}
				c.Wait(5*time.Minute, "the end of the moves", c.settled())
				leaders := c.count(func(st *api.GroupStatus) bool { return st.IsLeader })
				voters := c.count(func(st *api.GroupStatus) bool { return st.Voter })
				if slices.Max(voters) > balancedGroups/2+3 || slices.Max(leaders) > balancedGroups*centers/6+3 ||
					centers == 3 && leaders[0]+leaders[3] != balancedGroups {
					t.Errorf("leaders %v and voters %v after %d moves", leaders, voters, c.moves())
				}
			})
		})
	}
}

// write proposes from node 0 until ctx ends.
func (c growingCluster) write(ctx context.Context, s id.Structure) {
	sub, err := c.Nodes[0].Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: new(nodetest.Counter)})
	if err != nil {
		c.T.Error(err)
		return
	}
	for want := uint64(1); ; want++ {
		began := time.Now()
		got, err := sub.ProposeAndWait(ctx, []byte{1})
		if ctx.Err() != nil {
			return
		}
		if took := time.Since(began); err != nil || got != want || want > 1 && took > 500*time.Millisecond {
			c.T.Errorf("%s, change %d: result %v after %s, error %v", s, want, got, took, err)
			return
		}
		time.Sleep(400 * time.Millisecond)
	}
}
