//go:build system

package scale

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// overwriting fills a state of 2 MiB in 16 periods.
var overwriting = load{period: 400 * time.Millisecond, size: 128 << 10, slots: 16}

const stateBytes = 2 << 20

// status returns what a node knows of the first table.
func (w wan) status(node int) copycat.StructureStatus {
	w.t.Helper()
	s, ok := w.Node(node).DataStructureStatus(copycat.NamedID("table0"))
	if !ok {
		w.t.Fatalf("node %d has no replica", node)
	}
	return s
}

// await fails the test unless a condition holds within a limit.
func (w wan) await(limit time.Duration, what string, ok func() bool) {
	w.t.Helper()
	for end := time.Now().Add(limit); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			w.t.Fatalf("not within %v: %s", limit, what)
		}
	}
}

// shortLog makes every replica take a snapshot after each 32 changes.
func shortLog(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 32 }

func TestSnapshotCrossesOncePerSite(t *testing.T) {
	long.Only(t)
	traffic := func(perSite int) (bytes float64) {
		simulateWAN(t, perSite, continent, shortLog, func(w wan) {
			tables := w.openEverywhere(1, openChannels)
			before := w.sentTo(far)
			w.write(tables, overwriting, 70)
			for node := range w.Len() {
				w.await(10*time.Second, "every replica has a recent snapshot", func() bool { return w.status(node).Snapshot >= 40 })
			}
			bytes = w.sentTo(far) - before
		})
		return bytes
	}
	if one, four := traffic(1), traffic(4); four > 1.1*one {
		t.Errorf("the far site got %.1f MB with one subscriber, and %.1f MB with four", one/1e6, four/1e6)
	}
}

func TestFailedDelegateDelaysASnapshotBriefly(t *testing.T) {
	long.Only(t)
	const pod = far + sites
	faults := map[string]func(wan){
		"crashed":      func(w wan) { w.Crash(far) },
		"hanging disk": func(w wan) { w.SlowDisk(far, time.Minute) },
		"stalled link": func(w wan) {
			for _, from := range []int{home, near, home + sites, near + sites} {
				w.Net.SetQuality(virtual.Host(from), virtual.Host(far), memnet.Quality{MaxPayload: 400})
			}
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			simulateWAN(t, 2, continent, shortLog, func(w wan) {
				tables := w.openEverywhere(1, openChannels)
				w.write(tables, load{period: 100 * time.Millisecond, size: 16 << 10, slots: 16}, 30)
				fault(w)
				w.write(tables, load{period: 100 * time.Millisecond, size: 16 << 10, slots: 16}, 3)
				// A replica that has just had to catch up leaves the link to the log for ten seconds.
				w.await(16*time.Second, "the pod has the snapshot", func() bool { return w.status(pod).Snapshot > 0 })
			})
		})
	}
}

// newSite lists the pods of a fourth site, which has no replica until they subscribe.
var newSite = []int{far + sites, far + 2*sites, far + 3*sites, far + 4*sites, far + 5*sites}

// simulateNewSite runs a test when the first table has a snapshot. Its transfer into newSite takes two seconds.
func simulateNewSite(t *testing.T, test func(wan)) {
	configure := func(i int, cfg *copycat.Config) {
		if shortLog(i, cfg); slices.Contains(newSite, i) {
			cfg.DataCenter = "new"
		}
	}
	simulateWAN(t, 1+len(newSite), continent, configure, func(w wan) {
		for _, pod := range newSite {
			w.Net.SetLatency(virtual.Host(far), virtual.Host(pod), 20*time.Millisecond)
			w.setLinksTo(pod, memnet.Quality{Rate: stateBytes / 2})
		}
		tables := w.open(home, 1, openChannels)
		w.write(tables, overwriting, overwriting.slots)
		for range 20 { // the log behind the snapshot stays small
			check(w.t, tables[0].put(w.t.Context(), 254, noise(16)))
		}
		w.await(10*time.Second, "the leader has a snapshot", func() bool { return w.status(home).Snapshot > 0 })
		time.Sleep(10 * time.Second)
		test(w)
	})
}

// setLinksTo sets the quality of the links from the voters to a pod.
func (w wan) setLinksTo(pod int, q memnet.Quality) {
	for voter := range sites {
		w.Net.SetQuality(virtual.Host(voter), virtual.Host(pod), q)
	}
}

// copiesReceived returns what some pods have received from other sites, in multiples of the state.
func (w wan) copiesReceived(pods ...int) (copies float64) {
	for _, pod := range pods {
		copies += w.acrossSites(pod, "copycat_dc_received_bytes_total") / stateBytes
	}
	return copies
}

// openTogether opens the first table on some nodes at once, and returns when each has written to it.
func (w wan) openTogether(nodes []int) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	var opening errgroup.Group
	for _, node := range nodes {
		opening.Go(func() error {
			table, err := openChannels(ctx, w.Node(node), "table0")
			if err != nil {
				return err
			}
			return table.put(ctx, 255, noise(16))
		})
	}
	check(w.t, opening.Wait())
}

func TestSnapshotCrossesOnceToANewSite(t *testing.T) {
	long.Only(t)
	simulateNewSite(t, func(w wan) {
		before := w.copiesReceived(newSite...)
		took := timed(func() { w.openTogether(newSite) })
		copies := w.copiesReceived(newSite...) - before
		w.t.Logf("five pods get %.2f copies of the state, in %v", copies, took)
		if copies < 1 || copies > 1.5 || took > 5*time.Second {
			w.t.Error("the pods must share one transfer")
		}
	})
}

func TestNewSiteOutlastsItsFirstPod(t *testing.T) {
	long.Only(t)
	first := newSite[0]
	faults := map[string]func(wan){
		"crashed":      func(w wan) { w.Crash(first) },
		"stalled link": func(w wan) { w.setLinksTo(first, memnet.Quality{MaxPayload: 400}) },
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			simulateNewSite(t, func(w wan) {
				before := w.copiesReceived(first)
				w.open(first, 1, openChannels)
				w.await(5*time.Second, "the first pod fetches", func() bool { return w.copiesReceived(first)-before > 0.1 })
				var failing sync.WaitGroup
				failing.Go(func() { time.Sleep(time.Second); fault(w) })
				took := timed(func() { w.openTogether(newSite[1:]) })
				failing.Wait()
				if took > 10*time.Second { // one second until the fault, three of patience, and a transfer of their own
					w.t.Errorf("the other pods open in %v", took)
				}
			})
		})
	}
}

// Only a trial tells a slow delegate from a slow WAN.
func TestSlowDelegateIsOutrunButASlowWANIsShared(t *testing.T) {
	long.Only(t)
	const transfer = 40 // seconds
	slow := memnet.Quality{Rate: stateBytes / transfer}
	t.Run("slow delegate", func(t *testing.T) {
		simulateNewSite(t, func(w wan) {
			w.setLinksTo(newSite[0], slow)
			w.open(newSite[0], 1, openChannels)
			time.Sleep(time.Second)
			if took := timed(func() { w.openTogether(newSite[1:]) }); took > 8*time.Second {
				w.t.Errorf("the other pods open in %v", took)
			}
		})
	})
	t.Run("slow WAN", func(t *testing.T) {
		simulateNewSite(t, func(w wan) {
			for _, pod := range newSite {
				w.setLinksTo(pod, slow)
			}
			before := w.copiesReceived(newSite...)
			w.openTogether(newSite)
			copies := w.copiesReceived(newSite...) - before
			if w.t.Logf("five pods get %.2f copies of the state", copies); copies < 1 || copies > 2 { // each trial takes a frame or two
				w.t.Error("the pods must share one transfer")
			}
		})
	})
}
