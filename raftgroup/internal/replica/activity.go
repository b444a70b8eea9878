package replica

import (
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

const (
	// activityPeriod is the time over which a host counts the groups in use.
	activityPeriod = hostenv.DefaultQuietAfter
	// manyGroupsDivisor is the ratio of Config.SlowClockThreshold to the number of groups that counts as many.
	manyGroupsDivisor = 8
)

// activity tells whether a host has many groups in use. It counts the distinct replicas that were active within
// a period. The number that are active at one moment would not do, because early quiescence lowers it.
type activity struct {
	many atomic.Bool

	// Owned by the caller of Runtime.Tick.
	period            uint8 // never 0, which is the Replica.countedIn of a new replica
	periodEnd         time.Time
	current, previous int
}

// hasManyGroups is safe for concurrent use.
func (a *activity) hasManyGroups() bool { return a.many.Load() }

// count takes the replicas that are active at a tick.
func (a *activity) count(active []*Replica, now time.Time, cfg *hostenv.Config) {
	if !now.Before(a.periodEnd) {
		a.period = max(a.period+1, 1)
		a.periodEnd = now.Add(activityPeriod)
		a.previous = a.current
		a.current = 0
	}
	threshold := max(cfg.SlowClockThreshold/manyGroupsDivisor, 1)
	for _, g := range active {
		if a.current >= threshold {
			break
		}
		if g.countedIn != a.period {
			g.countedIn = a.period
			a.current++
		}
	}
	a.many.Store(max(a.current, a.previous) >= threshold)
}
