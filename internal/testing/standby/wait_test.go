//go:build system

package standby_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// harmfulAdvice would discard the writes of a standby that was promoted meanwhile.
var harmfulAdvice = regexp.MustCompile(`copycat (promote|recover)`)

// expectWaiting checks that a node takes no write, and what its messages advise.
func (s sites) expectWaiting(node int) {
	s.t.Helper()
	m, err := kv.Open[int](s.within(20*time.Second), s.Node(node), "m")
	if err == nil {
		_, err = m.Put(s.within(20*time.Second), "k", 3)
	}
	if err == nil {
		s.t.Fatalf("node %d acknowledges a write", node)
	}
	conditions := s.Node(node).Status().Conditions
	if !slices.ContainsFunc(conditions, func(c copycat.Condition) bool { return c.Kind == copycat.ConditionAwaitingOtherSite }) {
		s.t.Errorf("node %d has the conditions %v", node, conditions)
	}
	ctx, target := s.Operator(s.within(time.Minute), node)
	cluster, err := nodestatus.GetCluster.Call(ctx, target, struct{}{})
	s.ok(err)
	messages := fmt.Sprintf("%+v %+v %+v", cluster.Cause, cluster.Conditions, s.statusOf(node).Conditions)
	if harmfulAdvice.MatchString(messages) || !strings.Contains(cluster.Cause.Remedy, "copycat resume") {
		s.t.Errorf("node %d advises %s", node, messages)
	}
}

func (s sites) resume(node int) {
	s.t.Helper()
	s.ok(copycat.ResumeSite(s.within(time.Minute), s.Node(node)))
}

func (s sites) failOver() (heal func()) {
	s.put(s.open(0, "m"), "k", 1)
	s.settle()
	heal = s.loseA()
	s.promote(s.size, copycat.PromoteOptions{})
	s.put(s.open(s.size, "m"), "k", 2)
	return heal
}

// With one node in each site, a structure's only voter needs no message to commit.
func TestOldSiteWaitsByDefault(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 2} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			twoSites(t, size, func(t *testing.T, s sites) {
				heal := s.failOver()
				if _, last := s.startAll([]int{0, 1}[:size]...); last > 5*time.Second {
					t.Errorf("the start took %v", last)
				}
				s.expectWaiting(0)
				heal()
				s.eventually("a gives way", time.Minute, func() bool { return len(s.Node(0).Status().Superseded) == 2 })
				s.expect(0, "m", "k", 2)
			})
		})
	}
}

func TestEmptyNeighborEndsNoWait(t *testing.T) {
	long.Medium(t)
	twoSites(t, 3, func(_ *testing.T, s sites) {
		s.failOver()
		s.Wipe(2)
		s.startAll(0, 1)
		s.startAll(2)
		s.expectWaiting(0)
	})
}

// restartWithoutStandby has site a lose power while site b is down.
func (s sites) restartWithoutStandby() (standby []string) {
	s.put(s.open(0, "m"), "k", 1)
	s.settle()
	var primary []int
	for i := range s.size {
		primary, standby = append(primary, i), append(standby, s.Node(s.size+i).Status().NodeID)
	}
	for i := range s.Len() {
		s.Crash(i)
	}
	s.startAll(primary...)
	return standby
}

func TestResumeEndsTheWaitAndNoHandle(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.restartWithoutStandby()
		s.expectWaiting(1)
		m, err := kv.Open[int](copycat.AllowStale(s.within(time.Minute)), s.Node(0), "m")
		s.ok(err)
		s.ok(copycat.ResumeSite(s.within(time.Minute), s.Node(1)))
		s.put(m, "k", 2)
		s.ok(copycat.ResumeSite(s.within(time.Minute), s.Node(1)))
		if n := s.rebuilds(); n != 0 {
			t.Errorf("%d copies were rebuilt", n)
		}
		for node := range 2 { // a neighbor with evidence ends the wait after a single restart
			s.Stop(node)
			s.startAll(node)
			s.put(s.open(node, "m"), "k", 3)
		}
	})
}

// A drained standby keeps its copies, so it may have been promoted.
func TestDrainedStandbyIsAwaited(t *testing.T) {
	twoSites(t, 2, func(_ *testing.T, s sites) {
		ctx, target := s.Operator(s.within(time.Minute), 0)
		_, err := nodestatus.Drain.Call(ctx, target, nodestatus.DrainRequest{DataCenter: "b"})
		s.ok(err)
		s.restartWithoutStandby()
		s.expectWaiting(0)
		s.resume(0)
		s.put(s.open(1, "m"), "k", 2)
	})
}

// Each process passes its evidence on, also when none is left that has seen the standby.
func TestRollingRestartsNeedNoStandby(t *testing.T) {
	twoSites(t, 3, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.loseB()
		for turn := range 2 * s.size {
			node := turn % s.size
			s.Stop(node)
			if _, took := s.startAll(node); took > 3*time.Second { // without evidence, a start takes four seconds
				t.Errorf("the start of node %d took %v", node, took)
			}
			s.put(s.open(node, "m"), "k", turn)
		}
	})
}

func TestRemovalOfTheOtherSiteEndsTheWait(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		standby := s.restartWithoutStandby()
		time.Sleep(20 * time.Second)
		err := copycat.RemoveNode(s.within(time.Minute), s.Node(0), standby[0])
		if !errors.Is(err, copycat.ErrNoQuorum) || harmfulAdvice.MatchString(err.Error()) {
			t.Errorf("the first removal returns %v", err)
		}
		s.ok(copycat.RemoveNode(s.within(time.Minute), s.Node(0), standby[1]))
		s.put(s.open(1, "m"), "k", 2)
	})
}

func TestRecoveryEndsTheWaitOnce(t *testing.T) {
	twoSites(t, 1, func(_ *testing.T, s sites) {
		s.restartWithoutStandby()
		s.Stop(0)
		s.runRecover(0, false, "m")
		s.startAll(0)
		s.put(s.open(0, "m"), "k", 2)
		s.Crash(0)
		s.startAll(0)
		s.expectWaiting(0)
	})
}

// The old site is promoted again while the promoted one is down, whose machines then boot before their link.
func TestPromotedSiteWaitsLikeAnyOther(t *testing.T) {
	for _, outage := range []time.Duration{0, forgottenTime} {
		t.Run(outage.String(), func(t *testing.T) {
			twoSites(t, 2, func(_ *testing.T, s sites) {
				heal := s.failOver()
				s.settle()
				time.Sleep(outage)
				s.Crash(2)
				s.Crash(3)
				s.startAll(0, 1)
				s.promote(0, copycat.PromoteOptions{})
				s.put(s.open(0, "m"), "k", 4)
				s.startAll(2, 3)
				s.expectWaiting(2)
				heal()
				s.eventually("b gives way", 2*time.Minute, func() bool { return len(s.Node(2).Status().Superseded) > 0 })
				s.expect(2, "m", "k", 4)
			})
		})
	}
}

func TestPromotedSiteRestartsWithoutTheOldOne(t *testing.T) {
	twoSites(t, 3, func(t *testing.T, s sites) {
		old := []string{s.nodeID(0), s.nodeID(1), s.nodeID(2)}
		restartWhole := func() {
			for node := 3; node < 6; node++ {
				s.Crash(node)
			}
			s.startAll(3, 4, 5)
		}
		s.failOver()
		s.settle()
		for node := 3; node < 6; node++ { // a rolling restart needs no step
			s.Stop(node)
			s.startAll(node)
			s.put(s.open(node, "m"), "k", node)
		}

		restartWhole()
		s.expectWaiting(3)
		s.resume(3)
		s.expect(4, "m", "k", 5)

		for _, node := range old {
			s.remove(3, node)
		}
		s.settle()
		restartWhole()
		s.put(s.open(5, "m"), "k", 6)
	})
}

// A node has run for a while with a mistyped data center. Its replicas have been replaced, and nothing was promoted.
func TestFormerNodeElsewhereHoldsNobodyUp(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	opt := virtual.Options{Nodes: 4, Tick: 20 * time.Second, Configure: func(i int, cfg *copycat.Config) { cfg.DataCenter = "aaab"[i:][:1] }}
	virtual.Run(t, opt, func(t *testing.T, c *virtual.Cluster) {
		s := sites{c, t, 3}
		s.put(s.open(0, "m"), "k", 1)
		time.Sleep(20 * time.Second)
		s.Stop(3)
		time.Sleep(3 * time.Minute)
		for node := range 3 {
			s.Crash(node)
		}
		s.startAll(0, 1, 2)
		s.put(s.open(0, "m"), "k", 2)
	})
}

// The first site finds the other one stopped, and goes on waiting after its start.
func TestWaitEndsAsSoonAsTheOtherSiteStarts(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		for offset := range 4 {
			s.Stop(0)
			s.Stop(1)
			s.startAll(0)
			time.Sleep(10*time.Second + time.Duration(offset)*60*time.Millisecond)
			s.startAll(1)
			began := time.Now()
			s.put(s.open(0, "m"), "k", 2)
			if took := time.Since(began); took > 200*time.Millisecond {
				t.Errorf("the first write took %v", took)
			}
		}
	})
}
