//go:build system

package scale

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// equidistant has 100 ms between any two sites.
var equidistant = roundTrips{100 * time.Millisecond, 100 * time.Millisecond, 100 * time.Millisecond}

// callCosts is the part of the table of WAN cost that prices single calls, and the time between them.
var callCosts = []struct {
	name    string
	perSite int
	rtt     roundTrips
	measure func(wan) float64
	limit   float64
}{
	{"ms for a rare put beside a voter", 2, equidistant, rarePutBesideAVoter, 105},
	{"ms for a get beside a voter", 2, equidistant, getBesideAVoter, 105},
	{"ms for overlapping gets, p90", 1, equidistant, overlappingGets, 125},
	{"ms for the gets of 50 loops, p90", 1, equidistant, loopingGets, 105},
	{"ms for a get beside a far writer", 1, tieBreaker, getBesideAFarWriter, 11},
	{"ms for a get after a far writer", 1, tieBreaker, getAfterAFarWriter, 11},
	{"bytes a second between idle sites", 1, continent, idleTraffic, 1000},
	{"bytes to and from each site for a put of 100", 1, continent, bytesOfAPut, 380},
	{"round trips to open a new map from afar", 1, metro, openFromAfar, 9},
}

func TestWANCostOfCalls(t *testing.T) {
	long.Only(t)
	for _, c := range callCosts {
		t.Run(c.name, func(t *testing.T) {
			simulateWAN(t, c.perSite, c.rtt, nil, func(w wan) {
				got := c.measure(w)
				if w.t.Logf("%.1f, with a limit of %.1f", got, c.limit); got > c.limit {
					w.t.Fail()
				}
			})
		})
	}
}

// caller uses one key of a map.
type caller struct {
	mapTable
	t *testing.T
}

// callerOn opens the map on a node, and writes the key. The first node to do so leads the map.
func (w wan) callerOn(node int) caller {
	c := caller{w.open(node, 1, openMap)[0].(mapTable), w.t}
	c.write()
	return c
}

func (c caller) write() {
	if err := c.put(c.t.Context(), 0, noise(100)); err != nil {
		c.t.Error(err)
	}
}

// paced makes a call after each pause, and does not wait for the previous one.
func paced(calls int, pause time.Duration, call func()) latencies {
	took := make(latencies, calls)
	var running sync.WaitGroup
	for i := range took {
		time.Sleep(pause)
		running.Go(func() { took[i] = timed(call) })
	}
	running.Wait()
	slices.Sort(took)
	return took
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }

func rarePutBesideAVoter(w wan) float64 {
	w.callerOn(home)
	return millis(paced(5, 8*time.Second, w.callerOn(near+sites).write).percentile(100))
}

func (c caller) read() {
	if _, err := c.Get(c.t.Context(), "0"); err != nil {
		c.t.Error(err)
	}
}

func getBesideAVoter(w wan) float64 {
	w.callerOn(home)
	return millis(paced(5, 2*time.Second, w.callerOn(near+sites).read).percentile(50))
}

func TestLostNeighborDelaysOneGet(t *testing.T) {
	long.Only(t)
	simulateWAN(t, 2, equidistant, nil, func(w wan) {
		w.callerOn(home)
		pod := w.callerOn(near + sites)
		paced(5, time.Second, pod.read)
		heal := w.Isolate(near)
		took := paced(30, 700*time.Millisecond, pod.read)
		if longest, second := took[29], took[28]; longest > time.Second || second > 205*time.Millisecond {
			w.t.Errorf("the slowest gets took %v and %v", longest, second)
		}
		heal()
		w.await(30*time.Second, "gets through the neighbor", func() bool { return timed(pod.read) < 105*time.Millisecond })
	})
}

func overlappingGets(w wan) float64 {
	w.callerOn(home)
	c := w.callerOn(near)
	c.read()
	return millis(paced(500, 3*time.Millisecond, c.read).percentile(90))
}

func loopingGets(w wan) float64 {
	w.callerOn(home)
	c := w.callerOn(near)
	const gets = 40
	return millis(paced(50, 0, func() {
		for range gets {
			c.read()
		}
	}).percentile(90) / gets)
}

// The writer's site leads at first. The leader must come to the readers, and stay.
func getBesideAFarWriter(w wan) float64 {
	writer, readers := w.callerOn(far), []caller{w.callerOn(home), w.callerOn(near)}
	term := w.status(home).Term
	var others sync.WaitGroup
	others.Go(func() { paced(90, 2*time.Second, writer.write) })
	others.Go(func() { paced(900, 200*time.Millisecond, readers[1].read) })
	took := paced(900, 200*time.Millisecond, readers[0].read)
	if others.Wait(); w.status(home).Term != term+1 {
		w.t.Errorf("the term has gone from %d to %d", term, w.status(home).Term)
	}
	return millis(took.percentile(80))
}

// The writer would gain nothing from the leadership.
func getAfterAFarWriter(w wan) float64 {
	reader := w.callerOn(home)
	paced(40, 2*time.Second, w.callerOn(far).write)
	return millis(timed(reader.read))
}

func idleTraffic(w wan) float64 {
	w.openEverywhere(1, openMap)
	time.Sleep(30 * time.Second)
	before := w.messagesCrossed()
	time.Sleep(time.Minute)
	return (w.messagesCrossed() - before) / 60
}

// The leader's site is cut off just before a call, at several phases of the pings.
func TestFailoverDespiteSparsePings(t *testing.T) {
	long.Only(t)
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		node       int
		call       func(caller)
		gap, limit time.Duration
	}{
		"written often":  {near, caller.write, 50 * ms, 1100 * ms},
		"written rarely": {near, caller.write, 5000 * ms, 1100 * ms},
		"only read":      {near, caller.read, 1000 * ms, 1450 * ms},
		"idle":           {near, caller.write, 30 * time.Second, 1500 * ms},
		"idle, on a pod": {near + sites, caller.write, 30 * time.Second, 1500 * ms},
	} {
		for _, phase := range []time.Duration{0, 170 * ms, 340 * ms} {
			t.Run(name, func(t *testing.T) {
				simulateWAN(t, 1+c.node/sites, continent, nil, func(w wan) {
					w.callerOn(home)
					check(w.t, w.Node(home).AlterDataStructure(w.t.Context(), copycat.NamedID("table0"), copycat.WithPreferredDataCenter("home")))
					user := w.callerOn(c.node)
					call := func() { c.call(user) }
					time.Sleep(20*time.Second + phase)
					paced(5, c.gap, call)
					time.Sleep(c.gap)
					w.Isolate(home)
					took := timed(call)
					if w.t.Log(took); took > c.limit {
						w.t.Fail()
					}
				})
			})
		}
	}
}

func bytesOfAPut(w wan) float64 {
	c := w.callerOn(home)
	w.openEverywhere(1, openMap)
	const puts = 300
	paced(puts, 100*time.Millisecond, c.write)
	before := w.messagesCrossed()
	paced(puts, 100*time.Millisecond, c.write)
	return (w.messagesCrossed() - before) / puts / (sites - 1)
}

// metro has three sites side by side.
var metro = roundTrips{10 * time.Millisecond, 10 * time.Millisecond, 10 * time.Millisecond}

func openFromAfar(w wan) float64 {
	const trip = 150 * time.Millisecond
	client := w.Add(func(_ int, cfg *copycat.Config) {
		cfg.Logger, cfg.Profile, cfg.DataCenter, cfg.NonVoting = w.Config(home).Logger, copycat.WAN, "abroad", true
	})
	for site := range sites {
		w.SetLatency(site, client, trip/2)
	}
	check(w.t, w.Start(client))
	time.Sleep(15 * time.Second)
	return float64(timed(func() { w.open(client, 1, openMap) })) / float64(trip)
}

func TestGetsThroughANeighborFailOverLikeWrites(t *testing.T) {
	long.Only(t)
	simulateWAN(t, 2, continent, nil, func(w wan) {
		w.callerOn(home)
		pod := w.callerOn(near + sites)
		paced(100, 200*time.Millisecond, pod.read)
		w.Isolate(home)
		if took := timed(pod.read); took > 1100*time.Millisecond {
			w.t.Errorf("a get took %v", took)
		}
	})
}
