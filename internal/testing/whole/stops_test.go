package whole

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var stopSeeds = flag.Uint64("whole.stops", long.InGate[uint64](3, 12), "the number of seeds of TestStops")

const stopsMaps = 4

// TestStops ends nodes only by Shutdown, and loses no volume. The cluster must then be as safe as it was.
func TestStops(t *testing.T) {
	long.Only(t)
	liveSeeds(t, *stopSeeds, func(t *testing.T, seed uint64) {
		layout := liveLayout{
			Nodes:   []string{"abc", "aabbcc", "aabbc", "abcC", "aaabbbccc"}[seed%5],
			Profile: copycat.LAN, Latency: virtual.Pick(virtual.Rand(seed, "latency"), ms, 10*ms), ReplaceAfter: 10 * time.Minute,
		}
		liveSimulate(t, seed, layout, func(g *liveRig) {
			s := &stopsRun{liveRig: g, all: g.where(func(int) bool { return true }), acknowledged: liveKeys{}}
			for _, node := range s.all {
				g.c.Config(node).NodeName = virtual.DefaultName(node)
			}
			s.require(s.start(s.all...))
			steps := []func(){s.stopAll, s.reboot, s.useScratchDirectories}
			s.r.Shuffle(2, func(i, j int) { steps[i], steps[j] = steps[j], steps[i] }) // scratch directories stay on the roster
			for _, step := range steps {
				s.write(0)
				time.Sleep(30 * time.Second) // for the votes to spread
				s.require(s.wait(s.all...))
				step()
			}
		})
	})
}

// stopsRun is one seed of TestStops.
type stopsRun struct {
	*liveRig
	all          []int
	acknowledged liveKeys // by every map
}

func (s *stopsRun) require(ok bool) {
	if !ok {
		s.t.FailNow()
	}
}

// write adds a key to every map, and checks that the earlier ones are there.
func (s *stopsRun) write(node int) {
	key, cc := s.unique("key"), s.c.Node(node)
	for i := range stopsMaps {
		var found liveKeys
		s.require(s.must("every map has a quorum", node, func(ctx context.Context) (err error) {
			if err = s.put(ctx, cc, fmt.Sprint("map", i), key); err == nil {
				found, err = s.keys(ctx, cc, fmt.Sprint("map", i))
			}
			return err
		}))
		if lost := s.acknowledged.without(found); len(lost) > 0 {
			s.violated("no acknowledged write is lost", "map %d lacks %v", i, lost)
		}
	}
	s.acknowledged[key] = true
}

// inTurn calls f for each node, site by site or in any order, without waiting for the call before.
func (s *stopsRun) inTurn(gap time.Duration, f func(node int)) {
	nodes := slices.Clone(s.all)
	if s.chance(0.5) {
		s.r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	}
	var calls sync.WaitGroup
	for _, node := range nodes {
		calls.Go(func() { f(node) })
		time.Sleep(gap)
	}
	calls.Wait()
}

// stopAll signals each host in turn. Any two of the three sites must then run the cluster.
func (s *stopsRun) stopAll() {
	gap, last := virtual.Between(s.r, 0, virtual.Pick(s.r, 300*ms, second)), virtual.Pick(s.r, "a", "b", "c")
	s.c.Note("-- all nodes stop %v apart, and site %s starts last", gap, last)
	s.inTurn(gap, s.c.Stop)
	first := s.where(func(node int) bool { return s.dataCenter(node) != last })
	s.require(s.start(first...))
	s.write(first[0])
	s.require(s.start(s.where(func(node int) bool { return s.dataCenter(node) == last })...))
}

// reboot restarts each host, while others are still down.
func (s *stopsRun) reboot() {
	gap, down := virtual.Between(s.r, 250*ms, 5*second), virtual.Between(s.r, second, 30*second)
	s.c.Note("-- all nodes reboot %v apart, for %v each", gap, down)
	s.inTurn(gap, func(node int) {
		s.c.Stop(node)
		time.Sleep(down)
		s.start(node)
	})
	s.require(!s.t.Failed())
	s.write(0)
}

// useScratchDirectories runs two voting nodes without their volumes, and gives the volumes back within ReplaceAfter.
func (s *stopsRun) useScratchDirectories() {
	nodes := s.where(s.votes)
	s.r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	nodes = nodes[:2]
	s.c.Note("-- the nodes %v run on scratch directories", nodes)
	mounts := map[int]func(){}
	for _, node := range nodes {
		s.c.Stop(node)
		mounts[node] = s.c.Unmount(node)
		s.require(s.start(node))
		s.pause(15*second, time.Minute)
	}
	if s.chance(0.3) {
		slices.Reverse(nodes)
	}
	var starts sync.WaitGroup
	for _, node := range nodes {
		s.c.Stop(node)
		mounts[node]()
		starts.Go(func() { s.start(node) })
		s.pause(0, virtual.Pick(s.r, ms, 20*second))
	}
	starts.Wait()
	s.require(!s.t.Failed())
	s.write(0)
}
