//go:build system

package standby_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

const podReplaceAfter = 10 * time.Minute

// pods runs three nodes with the settings of deploy/kubernetes, and a map "m" with k = 1 that has quiesced.
func pods(t *testing.T, test func(*testing.T, sites)) { podsOf(t, 3, podReplaceAfter, test) }

func podsOf(t *testing.T, count int, replaceAfter time.Duration, test func(*testing.T, sites)) {
	t.Parallel()
	opt := virtual.Options{Nodes: count, Tick: 20 * time.Second, Configure: func(i int, cfg *copycat.Config) {
		cfg.NodeName, cfg.DataCenter = fmt.Sprint("copycat-", i), "default"
		cfg.BootstrapExpect, cfg.ReplaceAfter = count, replaceAfter
	}}
	virtual.Run(t, opt, func(t *testing.T, c *virtual.Cluster) {
		s := sites{c, t, count}
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		time.Sleep(30 * time.Second)
		test(t, s)
	})
}

// votersOfM returns the sorted node IDs of the map's voters, as a node knows them.
func (s sites) votersOfM(node int) []string {
	st, _ := s.Node(node).DataStructureStatus(copycat.NamedID("m"))
	return slices.Sorted(slices.Values(st.Voters))
}

func (s sites) expectVotersOfM(node int, want []string) {
	s.t.Helper()
	if got := s.votersOfM(node); !slices.Equal(got, want) {
		s.t.Fatalf("the voters are %v, want %v", got, want)
	}
}

func (s sites) expectTakeOver(node int) {
	s.t.Helper()
	s.ok(s.Node(node).WaitHealthy(s.within(time.Minute)))
	s.eventually("the pod votes and is ready", 5*time.Second, func() bool {
		return slices.Contains(s.votersOfM(node), s.nodeID(node)) && s.isReady(node)
	})
	s.expectVoters(node, "m", 3)
}

func TestPodWithANewVolumeTakesOver(t *testing.T) {
	const replaceAfter = 90 * time.Second
	podsOf(t, 3, replaceAfter, func(_ *testing.T, s sites) {
		for node := range 3 { // one of them leads
			s.renew(node)
			s.expectTakeOver(node)
			time.Sleep(replaceAfter) // until then, the volume may only be late
		}
		s.Crash(0)
		s.expect(1, "m", "k", 1)
	})
}

// Gossip does not tell a node that starts of the dead ones, so only the roster knows the old node's name.
func TestTakeOverAfterAllPodsRestarted(t *testing.T) {
	pods(t, func(_ *testing.T, s sites) {
		s.Wipe(2)
		s.restart(0, 1)
		s.ok(s.Start(2))
		s.expectTakeOver(2)
	})
}

func TestOnlyASuccessorShortensReplaceAfter(t *testing.T) {
	long.Only(t)
	for name, change := range map[string]func(*copycat.Config){
		"another name":    func(cfg *copycat.Config) { cfg.NodeName = "other" },
		"another address": func(cfg *copycat.Config) { cfg.CopyCatPort++ },
		"non-voting":      func(cfg *copycat.Config) { cfg.NonVoting, cfg.BootstrapExpect = true, 0 },
	} {
		t.Run(name, func(t *testing.T) {
			pods(t, func(_ *testing.T, s sites) {
				before := s.votersOfM(0)
				change(s.Config(2))
				s.renew(2)
				time.Sleep(podReplaceAfter / 4)
				s.expectVotersOfM(0, before)
			})
		})
	}
}

func TestVolumeThatIsMountedLateReturns(t *testing.T) {
	long.Only(t)
	for _, late := range []time.Duration{0, 3 * time.Second, 8 * time.Second, 12 * time.Second, 16 * time.Second, 2 * time.Minute} {
		t.Run(late.String(), func(t *testing.T) {
			pods(t, func(_ *testing.T, s sites) {
				before := s.votersOfM(0)
				mount := s.Unmount(2)
				s.ok(s.Start(2))
				time.Sleep(late)
				s.put(s.open(0, "m"), "later", 2)
				mount()
				s.ok(s.Start(2))
				s.eventually("the first node votes again", time.Minute, func() bool { return slices.Equal(s.votersOfM(0), before) })
				s.expectTakeOver(2)
				s.Crash(0)
				s.expect(2, "m", "k", 1)
				s.expect(2, "m", "later", 2)
			})
		})
	}
}

func TestTwoLostVolumesMakeNoMajority(t *testing.T) {
	long.Only(t)
	pods(t, func(t *testing.T, s sites) {
		m, before := s.open(0, "m"), s.votersOfM(0)
		heal := s.Isolate(0)
		s.put(s.open(1, "m"), "k", 2) // only the two lost volumes have it
		mounts := []func(){s.Unmount(1), s.Unmount(2)}
		heal()
		s.startAll(1, 2)
		time.Sleep(podReplaceAfter + time.Minute)
		if _, err := m.Get(s.within(30*time.Second), "k"); err == nil {
			t.Error("one voter and two empty nodes have answered a read")
		}
		s.expectVotersOfM(0, before)

		for _, mount := range mounts {
			mount()
		}
		s.startAll(1, 2)
		s.settle()
		s.expectVotersOfM(1, before)
		s.expect(0, "m", "k", 2)
	})
}

// With a removal on record, the map would go on with one voter.
func TestSuccessorThatStopsRemovesNothing(t *testing.T) {
	long.Only(t)
	pods(t, func(_ *testing.T, s sites) {
		before := s.votersOfM(0)
		s.renew(2)
		s.Crash(2)
		time.Sleep(podReplaceAfter + time.Minute)
		s.expectVotersOfM(0, before)
	})
}

func TestPodsMoveFromTheDefaultDataCenterToZones(t *testing.T) {
	long.Only(t)
	pods(t, func(_ *testing.T, s sites) {
		before := s.votersOfM(0)
		for node, zone := range []string{"a", "b", "c"} {
			s.Stop(node)
			s.Config(node).DataCenter = zone
			s.ok(s.Start(node))
			s.expectTakeOver(node)
			s.put(s.open(node, "m"), "k", 2)
		}
		s.expectVotersOfM(0, before)
	})
}

func TestSuccessorWithAFullDiskCostsNoVoter(t *testing.T) {
	long.Only(t)
	pods(t, func(_ *testing.T, s sites) {
		before := s.votersOfM(0)
		s.renew(2)
		s.FillDisk(2, 0)
		time.Sleep(podReplaceAfter + time.Minute)
		s.expectVotersOfM(0, before)
		s.FreeDisk(2)
		s.eventually("the successor votes", 5*time.Minute, func() bool { return slices.Contains(s.votersOfM(0), s.nodeID(2)) })
	})
}
