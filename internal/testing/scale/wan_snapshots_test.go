package scale

import (
	"testing"
	"time"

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
