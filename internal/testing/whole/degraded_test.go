package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// trio is three nodes with one map, for the tests of parts that work badly.
type trio struct {
	*virtual.Cluster
	t                *testing.T
	maps             [3]*kv.Map[[]byte]
	leader, one, two int // the roles at the start
}

func onTrio(t *testing.T, test func(*trio), change ...func(*copycat.Config)) {
	t.Parallel()
	configure := func(_ int, cfg *copycat.Config) {
		for _, f := range change {
			f(cfg)
		}
	}
	virtual.Run(t, virtual.Options{Nodes: 3, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
		r := &trio{Cluster: c, t: t}
		for i := range r.maps {
			var err error
			if r.maps[i], err = kv.Open[[]byte](t.Context(), c.Node(i), "map"); err != nil {
				t.Fatal(err)
			}
		}
		r.write(2*time.Second, 10, 0, 1, 2)
		r.leader = slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return r.replica(i).Role == "leader" })
		r.one, r.two = (r.leader+1)%3, (r.leader+2)%3
		test(r)
	})
}

func (r *trio) replica(node int) copycat.StructureStatus {
	all := r.Node(node).Status().Structures
	return all[slices.IndexFunc(all, func(s copycat.StructureStatus) bool { return s.Name == "map" })]
}

// write has some nodes put values for d, and returns each node's longest time without a commit.
func (r *trio) write(d time.Duration, size int, nodes ...int) (pauses [3]time.Duration) {
	ctx, cancel := context.WithTimeout(r.t.Context(), d)
	defer cancel()
	var writers sync.WaitGroup
	for _, i := range nodes {
		writers.Go(func() {
			value := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails; zeros would be compressed
			for last := time.Now(); ctx.Err() == nil; virtual.Sleep(ctx, 250*time.Millisecond) {
				_, err := r.maps[i].Put(ctx, fmt.Sprint(i), value)
				if pauses[i] = max(pauses[i], time.Since(last)); err == nil {
					last = time.Now()
				}
			}
		})
	}
	writers.Wait()
	return pauses
}

// commit checks that some of the nodes never paused for 10 s.
func (r *trio) commit(pauses [3]time.Duration, nodes ...int) {
	r.t.Helper()
	r.t.Log("pauses:", pauses)
	for _, i := range nodes {
		if pauses[i] >= 10*time.Second {
			r.t.Errorf("node %d committed nothing for %v; node %d led", i, pauses[i], r.leader)
		}
	}
}

// reporting returns the nodes with a condition of a kind, or of any kind if that is empty.
func (r *trio) reporting(kind copycat.ConditionKind) (nodes []int) {
	for i := range r.maps {
		for _, c := range r.Node(i).Status().Conditions {
			if (kind == "" || c.Kind == kind) && !slices.Contains(nodes, i) {
				r.t.Logf("node %d: %v", i, c)
				nodes = append(nodes, i)
			}
		}
	}
	return nodes
}

func (r *trio) wantReports(kind copycat.ConditionKind, nodes ...int) {
	r.t.Helper()
	if got := r.reporting(kind); !slices.Equal(got, slices.Sorted(slices.Values(nodes))) {
		r.t.Errorf("nodes %v report %q, want %v", got, kind, nodes)
	}
}

// around selects the traffic "to" a node, "from" it, or "to and from" it.
func around(node int, directions string) func(from, to int) bool {
	return func(from, to int) bool {
		return to == node && strings.HasPrefix(directions, "to") || from == node && strings.HasSuffix(directions, "from")
	}
}

func TestMajorityCommitsBesideABlackHole(t *testing.T) {
	long.Medium(t)
	const segmentsHelp, nothingHelps = 1360, 500
	for _, payload := range []int{segmentsHelp, nothingHelps} {
		for i, c := range []struct {
			directions, at string
			allWrite       bool // else the node at the hole does not
		}{
			{"to and from", "leader", true}, {"to and from", "leader", false}, {"to", "leader", false},
			{"from", "leader", false}, {"to and from", "follower", true}, {"from", "follower", true},
		} {
			t.Run(fmt.Sprint(payload, c), func(t *testing.T) {
				if i > 0 {
					long.Only(t)
				}
				onTrio(t, func(r *trio) {
					bad, good := r.leader, []int{r.one, r.two}
					if c.at == "follower" {
						bad, good = r.one, []int{r.leader, r.two}
					}
					writers, term := good, r.replica(r.two).Term
					if c.allWrite {
						writers = []int{0, 1, 2}
					}
					heal := r.Degrade("a node's traffic", memnet.Quality{MaxPayload: payload}, around(bad, c.directions))
					pauses := r.write(22*time.Second, 4<<10, writers...)
					if r.commit(pauses, good...); payload == segmentsHelp {
						r.commit(pauses, bad)
					}
					if elected := r.replica(r.two).Term != term; elected != (payload == nothingHelps && bad == r.leader) {
						r.t.Errorf("an election took place: %t", elected)
					}
					if len(r.reporting(copycat.ConditionLinkDegraded)) == 0 {
						r.t.Error("no node names the link")
					}
					heal()
					r.commit(r.write(16*time.Second, 4<<10, 0, 1, 2), 0, 1, 2)
					r.wantReports(copycat.ConditionLinkDegraded)
				})
			})
		}
	}
}

// Joining needs gossip's streams, RPCs and a snapshot.
func TestNodeJoinsThroughABlackHole(t *testing.T) {
	long.Only(t)
	onTrio(t, func(r *trio) {
		r.write(10*time.Second, 64<<10, 0, 1, 2)
		joiner := r.Add(nil)
		r.Degrade("the new node's traffic", memnet.Quality{MaxPayload: 1360}, around(joiner, "to and from"))
		r.join(joiner, 20*time.Second)
	}, func(cfg *copycat.Config) { cfg.SnapshotEntries = 20 })
}

func (r *trio) join(node int, limit time.Duration) {
	r.t.Helper()
	if err := r.Start(node); err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	m, err := kv.Open[[]byte](ctx, r.Node(node), "map")
	if err == nil {
		_, err = m.Put(ctx, "new", nil)
	}
	if err != nil {
		r.t.Errorf("node %d cannot write after %v: %v", node, limit, err)
	}
}

func TestLeaderThatMissedAJoinAddsTheNode(t *testing.T) {
	long.Medium(t)
	onTrio(t, func(r *trio) {
		for range 3 {
			joiner := r.Add(func(_ int, cfg *copycat.Config) {
				cfg.Profile, cfg.PeersToContact = copycat.WAN, []string{virtual.Host(r.one)}
			})
			heal := r.Degrade("the traffic to the leader", memnet.Quality{NoDatagrams: true}, around(r.leader, "to"))
			r.join(joiner, 3*time.Second)
			heal()
		}
	}, func(cfg *copycat.Config) { cfg.Profile = copycat.WAN })
}

func TestLossyLeaderHandsOver(t *testing.T) {
	long.Medium(t)
	onTrio(t, func(r *trio) {
		r.Degrade("the leader's traffic", memnet.Quality{Loss: 0.2}, around(r.leader, "to and from"))
		r.write(25*time.Second, 100, 0, 1, 2)
		if pauses := r.write(15*time.Second, 100, 0, 1, 2); max(pauses[r.one], pauses[r.two]) > time.Second {
			r.t.Errorf("the healthy nodes still pause: %v; node %d led", pauses, r.leader)
		}
		if nodes := r.reporting(copycat.ConditionLinkDegraded); !slices.Contains(nodes, r.leader) {
			r.t.Errorf("nodes %v name a link; node %d led", nodes, r.leader)
		}
	})
}

func TestSlowDiskIsNamedAndLosesTheLead(t *testing.T) {
	long.Medium(t)
	for sync, moves := range map[time.Duration]bool{100 * time.Millisecond: false, time.Second: true, 4 * time.Second: true} {
		t.Run(fmt.Sprint(sync), func(t *testing.T) {
			if sync != time.Second {
				long.Only(t)
			}
			onTrio(t, func(r *trio) {
				r.SlowDisk(r.leader, sync)
				r.commit(r.write(35*time.Second, 100, 0, 1, 2), r.one, r.two)
				r.wantReports(copycat.ConditionDiskSlow, r.leader)
				if leads := r.replica(r.leader).Role == "leader"; leads == moves {
					r.t.Errorf("the slow node leads: %t", leads)
				}
				r.SlowDisk(r.leader, 0)
				r.write(15*time.Second, 100, 0, 1, 2)
				r.wantReports("")
			})
		})
	}
}

func TestEqualSlownessIsNoFault(t *testing.T) {
	long.Only(t)
	for name, slow := range map[string]func(r *trio, a, b int){
		"disks":      func(r *trio, a, _ int) { r.SlowDisk(a, 600*time.Millisecond) },
		"distance":   func(r *trio, a, b int) { r.SetLatency(a, b, 200*time.Millisecond) },
		"light loss": func(r *trio, a, _ int) { r.Degrade("a node's traffic", memnet.Quality{Loss: 0.01}, around(a, "from")) },
		"load": func(r *trio, a, _ int) {
			r.Degrade("a node's traffic", memnet.Quality{Rate: 400 << 10}, around(a, "from"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onTrio(t, func(r *trio) {
				term := r.replica(r.leader).Term
				for i := range r.maps {
					slow(r, i, (i+1)%3)
				}
				r.commit(r.write(30*time.Second, 128<<10, 0, 1, 2), 0, 1, 2)
				r.wantReports("")
				if now := r.replica(r.leader).Term; now != term {
					r.t.Errorf("the term has gone from %d to %d", term, now)
				}
			}, func(cfg *copycat.Config) { cfg.Profile = copycat.WAN })
		})
	}
}

func TestSteppedClocksAreNamedAndExpireNothing(t *testing.T) {
	long.Medium(t)
	onTrio(t, func(r *trio) {
		if _, err := r.maps[0].Put(r.t.Context(), "hour", nil, kv.WithTTL(time.Hour)); err != nil {
			r.t.Fatal(err)
		}
		for _, by := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
			r.StepClock(r.leader, by)
			r.StepClock(r.one, by)
			if r.write(5*time.Second, 10, r.two); by > 0 {
				r.wantReports(copycat.ConditionClockSkew, r.leader, r.one)
			}
		}
		r.wantReports("")
		if _, err := r.maps[0].Get(r.t.Context(), "hour"); err != nil {
			r.t.Error(err)
		}
	})
}

func TestStepOfAllClocksIsReported(t *testing.T) {
	long.Medium(t)
	onTrio(t, func(r *trio) {
		for _, step := range []struct {
			by   time.Duration
			says string
		}{{8 * time.Hour, "8h0m0s forward"}, {-8 * time.Hour, "8h0m0s back"}} {
			for i := range r.maps {
				r.StepClock(i, step.by)
			}
			time.Sleep(15 * time.Second) // virtual time
			for i := range r.maps {
				conditions := r.Node(i).Status().Conditions
				text := fmt.Sprint(conditions)
				if len(conditions) != 1 || !strings.Contains(text, step.says) || !strings.Contains(text, "stays ahead") {
					r.t.Errorf("after a step of %s, node %d reports %s", step.by, i, text)
				}
			}
			r.wantReports(copycat.ConditionClockSkew, 0, 1, 2)
		}
		time.Sleep(15 * time.Minute)
		r.wantReports("")
	})
}
