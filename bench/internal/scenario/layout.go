package scenario

import (
	"math"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// layout is the data centers of a run. It yields the limits of the run's figures: what no system that keeps its
// changes on a majority of the disks can beat, with its leader in a given data center.
type layout []site

type site struct {
	name     string
	nodes    int
	sync     time.Duration
	diskRate float64    // bytes per second
	links    []siteLink // by data center; the site's own is between two of its nodes
}

type siteLink struct {
	roundTrip time.Duration
	rate      float64 // bytes per second; 0: no limit is known
}

func newSite(name string, centers int, m *measure.Machine) site {
	return site{name: name, sync: time.Duration(m.SyncP50 * float64(time.Microsecond)), diskRate: m.DiskRate, links: make([]siteLink, centers)}
}

func (l layout) index(name string) int {
	return slices.IndexFunc(l, func(s site) bool { return s.name == name })
}

func (l layout) names() (all []string) {
	for _, s := range l {
		all = append(all, s.name)
	}
	return all
}

// roundTrips has one for each pair of data centers.
func (l layout) roundTrips() (all []time.Duration) {
	for from, s := range l {
		for _, link := range s.links[from+1:] {
			all = append(all, link.roundTrip)
		}
	}
	return all
}

// partners are the data centers in which a leader finds the rest of its majority. Of three or more, none has a
// majority by itself. Of two, one does.
func (l layout) partners(leader int) (all []int) {
	for to := range l {
		if to != leader || len(l) < 3 && l[leader].nodes > 1 {
			all = append(all, to)
		}
	}
	return all
}

const never = time.Duration(math.MaxInt64)

// nearest is the round trip from a leader to its nearest majority.
func (l layout) nearest(leader int) time.Duration {
	least := never
	for _, to := range l.partners(leader) {
		least = min(least, l[leader].links[to].roundTrip)
	}
	return least
}

// read is the least latency of a linearizable read without a lease.
func (l layout) read(from, leader int) time.Duration {
	if from == leader {
		return l.nearest(leader)
	}
	return l[from].links[leader].roundTrip
}

// commit is the least latency of a change: one round trip, and one sync on the way.
func (l layout) commit(from, leader int) time.Duration {
	if from != leader {
		return l[from].links[leader].roundTrip + min(l[from].sync, l[leader].sync)
	}
	least := never
	for _, to := range l.partners(leader) {
		least = min(least, l[leader].links[to].roundTrip+l[to].sync)
	}
	return least
}

// noCenter is for failover, where the old leader still votes.
const noCenter = -1

// failover is the least pause after the voter of a data center is lost: a round trip to elect, and one to commit.
func (l layout) failover(lost int) time.Duration {
	least := never
	for leader := range l {
		for _, to := range l.partners(leader) {
			if survive := len(l) < 3 || leader != lost && to != lost; survive {
				least = min(least, 2*l[leader].links[to].roundTrip)
			}
		}
	}
	return least
}

// loadLimits are those of one proposer. Its throughput is bounded by its window, its own rate, the leader's disk,
// and the link that its changes must cross.
func (l layout) loadLimits(p load.Plan, from, leader int) *report.Limits {
	latency := l.commit(from, leader)
	limits := &report.Limits{Latency: microseconds(latency), OpsPerSecond: float64(p.Outstanding) / max(latency, time.Microsecond).Seconds()}
	bounds := []float64{p.Rate, l[leader].diskRate / float64(p.Payload)}
	if !p.Words { // which are compressed
		bounds = append(bounds, l.rate(from, leader)/float64(p.Payload))
	}
	for _, bound := range bounds {
		if bound > 0 {
			limits.OpsPerSecond = min(limits.OpsPerSecond, bound)
		}
	}
	return limits
}

// rate is that of the link to the leader, or of the leader's best link to a majority; 0: no limit is known.
func (l layout) rate(from, leader int) (best float64) {
	if from != leader {
		return l[from].links[leader].rate
	}
	for _, to := range l.partners(leader) {
		rate := l[leader].links[to].rate
		if rate == 0 {
			return 0
		}
		best = max(best, rate)
	}
	return best
}
