//go:build system

package scale

import (
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

func TestNewPodsCatchUpInTheirOwnSite(t *testing.T) {
	long.Only(t)
	for _, size := range []int{1 << 20, 30 << 20} {
		simulateWAN(t, 3, roundTrips{20 * time.Millisecond, 20 * time.Millisecond, 20 * time.Millisecond}, nil, func(w wan) {
			const change = 128 << 10
			tables := w.open(home, 1, openChannels)
			w.write(tables, load{period: 20 * time.Millisecond, size: change, slots: 256}, size/change)
			before := w.sentTo(far)
			for _, pod := range []int{far + sites, far + 2*sites} {
				w.write(w.open(pod, 1, openChannels), load{period: time.Millisecond, size: 16, slots: 1}, 1)
			}
			if moved := w.sentTo(far) - before; moved > float64(size)/5 || w.status(home).Snapshot != 0 {
				w.t.Errorf("two pods have moved %.0f bytes of a log of %d into their site: %+v", moved, size, w.status(home))
			}
		})
	}
}

func TestNewPodCatchesUpPastAFailedDelegate(t *testing.T) {
	long.Only(t)
	const pod = far + sites
	for name, fault := range map[string]func(wan){"crashed": func(w wan) { w.Crash(far) }, "cut off from the pod": func(w wan) { w.Cut(far, pod) }} {
		t.Run(name, func(t *testing.T) {
			simulateWAN(t, 2, continent, nil, func(w wan) {
				w.write(w.open(home, 1, openChannels), load{period: 20 * time.Millisecond, size: 64 << 10, slots: 256}, 12)
				fault(w)
				began := time.Now()
				w.write(w.open(pod, 1, openChannels), load{period: time.Millisecond, size: 16, slots: 1}, 1)
				if took := time.Since(began); took > 6*time.Second {
					w.t.Errorf("the pod's first write is done after %v", took)
				}
			})
		})
	}
}

func TestIdlePodsAreCheapAndFindANewLeader(t *testing.T) {
	long.Only(t)
	simulateWAN(t, 3, continent, nil, func(w wan) {
		pods := []int{near + sites, near + 2*sites, far + sites, far + 2*sites}
		idle := func() float64 { // without gossip, which does not follow the maps
			time.Sleep(15 * time.Second)
			before := w.messagesCrossed()
			time.Sleep(30 * time.Second)
			return (w.messagesCrossed() - before) / 30
		}
		for site := range sites {
			w.open(site, 1, openMap)
		}
		without := idle()
		for _, pod := range pods {
			w.open(pod, 1, openMap)
		}
		each := (idle() - without) / float64(len(pods))
		w.t.Logf("%.0f bytes a second for each pod", each)
		if each < 100 || each > 600 {
			w.t.Errorf("each idle pod adds %.0f bytes a second between the sites", each)
		}

		term := w.status(far).Term
		w.Crash(home)
		w.await(3*time.Second, "every pod follows a new leader", func() bool {
			return !slices.ContainsFunc(pods, func(pod int) bool { return w.status(pod).Term == term })
		})
	})
}

func TestPodsOpenTogether(t *testing.T) {
	long.Only(t)
	const trip = 100 * time.Millisecond
	perSite := long.Size(8, 51)
	simulateWAN(t, perSite, roundTrips{trip, trip, trip}, nil, func(w wan) {
		w.open(home, 1, openMap)
		time.Sleep(5 * time.Second)
		var pods errgroup.Group
		took := timed(func() {
			for pod := sites; pod < w.Len(); pod++ {
				pods.Go(func() error { _, err := openMap(w.t.Context(), w.Node(pod), "table0"); return err })
			}
			check(w.t, pods.Wait())
		})
		time.Sleep(20 * time.Second)
		before := w.sentBy(home)
		time.Sleep(10 * time.Second)
		w.t.Logf("%d pods open the map in %v, and the idle leader sends %.0f bytes a second", w.Len()-sites, took, (w.sentBy(home)-before)/10)
		waves := time.Duration(1 + (w.Len()-sites)/64) // a group has 64 open replica IDs
		if st := w.status(home); took > waves*15*trip || len(st.Members) != w.Len() || st.Joint {
			w.t.Errorf("after %v, the group has %d members of %d, joint: %t", took, len(st.Members), w.Len(), st.Joint)
		}
	})
}

// Raft repeats a probe with each heartbeat until it is answered, which takes seconds on a slow link.
func TestLogCrossesASlowLinkOnce(t *testing.T) {
	long.Only(t)
	const change, changes = 96 << 10, 4
	simulateWAN(t, 1, continent, nil, func(w wan) {
		tables := w.open(home, 1, openChannels)
		time.Sleep(5 * time.Second)
		w.Stop(far)
		w.write(tables, load{period: 100 * time.Millisecond, size: change, slots: changes}, changes)
		w.Net.SetQuality(virtual.Host(home), virtual.Host(far), memnet.Quality{Rate: 100 << 10})
		before := w.sentTo(far)
		check(w.t, w.Start(far))
		w.await(2*time.Minute, "the voter catches up", func() bool {
			st, _ := w.Node(far).DataStructureStatus(copycat.NamedID("table0"))
			return st.Commits == changes
		})
		if copies := (w.sentTo(far) - before) / (change * changes); copies > 1.3 {
			w.t.Errorf("the log has crossed %.2f times", copies)
		}
	})
}
