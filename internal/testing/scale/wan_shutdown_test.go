//go:build system

package scale

import (
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
)

var continents = roundTrips{80 * time.Millisecond, 180 * time.Millisecond, 250 * time.Millisecond}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

func TestShutdownHandsOver(t *testing.T) {
	long.Only(t)
	pause := func(end func(wan)) (longest time.Duration) {
		simulateWAN(t, 1, continents, nil, func(w wan) {
			w.open(home, 1, openChannels)
			tables := w.open(near, 1, openChannels)
			w.write(tables, small(20*time.Millisecond), 100)
			var ending sync.WaitGroup
			ending.Go(func() { end(w) })
			longest = w.write(tables, small(20*time.Millisecond), 200).percentile(100)
			ending.Wait()
		})
		return longest
	}
	planned, crashed := pause(func(w wan) { w.Stop(home) }), pause(func(w wan) { w.Crash(home) })
	t.Logf("the longest write takes %v during a shutdown, and %v after a crash", planned, crashed)
	if planned > 3*continents.nearFar || crashed < time.Second {
		t.Error("a shutdown must cost less than three round trips, and a crash must hand nothing over")
	}
}

// A new primary site gets the lead without a wait. Its only node must not get it back while it stops.
func TestShutdownIsNotHandedTheLeadBack(t *testing.T) {
	long.Only(t)
	simulateWAN(t, 1, continents, nil, func(w wan) {
		w.open(home, 1, openChannels)
		tables := w.open(near, 1, openChannels)
		check(w.t, copycat.SetPrimaryDataCenter(w.t.Context(), w.Node(home), w.Config(home).DataCenter))
		w.write(tables, small(20*time.Millisecond), 500)
		var ending sync.WaitGroup
		ending.Go(func() { w.Stop(home) })
		longest := w.write(tables, small(20*time.Millisecond), 200).percentile(100)
		ending.Wait()
		if longest > 3*continents.nearFar {
			w.t.Errorf("the longest write takes %v", longest)
		}
	})
}

func TestShutdownHandsQuiescedGroupsToANeighbor(t *testing.T) {
	long.Only(t)
	const structures = 70
	// Node 3 is the neighbor. With five voters, both nodes of the first site vote in every group.
	fiveVoters := func(i int, cfg *copycat.Config) { cfg.NonVoting, cfg.DisableBalancing = i == 5, true }
	simulateWAN(t, 2, continents, fiveVoters, func(w wan) {
		var creating errgroup.Group
		for range structures {
			creating.Go(func() error { _, err := w.Node(home).AllocateNewDataStructure(copycat.WithVoters(5)); return err })
		}
		check(w.t, creating.Wait())
		w.await(2*time.Minute, "all groups have five voters and are quiesced", func() bool {
			time.Sleep(time.Second)
			return !slices.ContainsFunc(w.Node(home).Status().Structures, func(s copycat.StructureStatus) bool {
				return !s.Catalog && (len(s.Members) < 5 || !s.Quiet)
			})
		})
		if w.leads(home) != structures {
			w.t.Fatalf("the creator leads %d structures", w.leads(home))
		}
		if took := timed(func() { w.Stop(home) }); took > 1100*time.Millisecond || w.leads(home+sites) != structures {
			w.t.Errorf("after a shutdown of %v, the neighbor leads %d of %d structures", took, w.leads(home+sites), structures)
		}
	})
}

func TestShutdownWaitsASecondAtMost(t *testing.T) {
	long.Only(t)
	t.Run("cut off", func(t *testing.T) {
		simulateWAN(t, 1, continents, nil, func(w wan) {
			w.open(home, 3, openChannels)
			w.Isolate(home)
			if took := timed(func() { w.Process(home).Engine().HandOver() }); took > time.Second {
				w.t.Errorf("the transfers take %v", took)
			}
		})
	})
	t.Run("all nodes together", func(t *testing.T) {
		simulateWAN(t, 1, continents, nil, func(w wan) {
			w.open(home, 3, openChannels)
			term := w.status(home).Term
			var stopping sync.WaitGroup
			took := timed(func() {
				for node := range sites {
					stopping.Go(func() { w.Stop(node) })
				}
				stopping.Wait()
			})
			check(w.t, w.Start(near))
			if now := w.status(near).Term; took > 500*time.Millisecond || now != term {
				w.t.Errorf("the shutdown takes %v, and the term goes from %d to %d", took, term, now)
			}
		})
	})
}

// The rest of a shutdown queues behind the groups that are awake, so their number must not follow that of the structures.
func TestShutdownWakesFewGroupsAtATime(t *testing.T) {
	long.Only(t)
	const structures, mostAwake = 700, 512
	simulateWAN(t, 1, continent, func(_ int, cfg *copycat.Config) { cfg.DisableBalancing = true }, func(w wan) {
		var creating errgroup.Group
		creating.SetLimit(100)
		for range structures {
			creating.Go(func() error { _, err := w.Node(home).AllocateNewDataStructure(); return err })
		}
		check(w.t, creating.Wait())
		awake := func() int {
			return len(slices.DeleteFunc(w.Node(home).Status().Structures, func(s copycat.StructureStatus) bool { return s.Catalog || s.Quiet }))
		}
		w.await(time.Minute, "all groups are quiesced", func() bool { time.Sleep(time.Second); return awake() == 0 })
		var stopping sync.WaitGroup
		stopping.Go(w.Process(home).Engine().HandOver)
		w.await(time.Second, "the transfers begin", func() bool { return awake() > 0 })
		if n := awake(); n > mostAwake {
			w.t.Errorf("%d groups are woken at once", n)
		}
		stopping.Wait()
		if left := w.leads(home); left > 0 {
			w.t.Errorf("%d groups are not transferred", left)
		}
	})
}

func TestShutdownBesideAnotherFailure(t *testing.T) {
	long.Only(t)
	const neighbor = home + sites
	stopAfter := func(gap time.Duration) func(wan) {
		return func(w wan) {
			var stopping sync.WaitGroup
			stopping.Go(func() { w.Stop(home) })
			time.Sleep(gap)
			w.Stop(neighbor)
			stopping.Wait()
		}
	}
	for name, event := range map[string]func(wan){
		"the neighbor has just died":         func(w wan) { w.Crash(neighbor); w.Stop(home) },
		"the neighbor stops as a follower":   stopAfter(20 * time.Millisecond),
		"the neighbor stops as a candidate":  stopAfter(70 * time.Millisecond),
		"the neighbor stops as a new leader": stopAfter(200 * time.Millisecond),
	} {
		t.Run(name, func(t *testing.T) {
			const trip = 60 * time.Millisecond
			fiveVoters := func(i int, cfg *copycat.Config) { cfg.NonVoting, cfg.DisableBalancing = i == 5, true }
			simulateWAN(t, 2, roundTrips{trip, trip, trip}, fiveVoters, func(w wan) {
				_, err := kv.Open[[]byte](w.t.Context(), w.Node(home), "table0", kv.WithPlacement(copycat.WithVoters(5)))
				check(w.t, err)
				tables := w.open(near, 1, openMap)
				w.await(time.Minute, "five voters", func() bool { return len(w.status(home).Voters) == 5 && w.leads(home) == 1 })
				w.write(tables, small(20*time.Millisecond), 100)
				var ending sync.WaitGroup
				ending.Go(func() { event(w) })
				longest := w.write(tables, small(20*time.Millisecond), 200).percentile(100)
				if ending.Wait(); longest > 700*time.Millisecond {
					w.t.Errorf("the longest write takes %v", longest)
				}
			})
		})
	}
}
