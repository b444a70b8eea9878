package lease

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// expiryRetry is the pause before an expiry that has not been applied is proposed again.
const expiryRetry = 500 * time.Millisecond

// Table is a leader's record of when sessions expire. Each term starts with the zero value, and so
// grants every session a full TTL.
type Table struct {
	grants  map[uint64]grant
	next    time.Time // no grant ends before it; zero: there is none
	scanned bool      // grants has every session with a TTL
}

type grant struct {
	until    time.Time
	expiring bool // the expiry may be in the log, so the session must not be renewed
}

// Opened notes that the group has a new session.
func (t *Table) Opened() { t.scanned = false }

// Renew extends a session, unless it is being expired.
func (t *Table) Renew(now time.Time, s *grouplog.Session) bool {
	if s.TTL == 0 || t.grants[s.ID].expiring {
		return false
	}
	lazymap.Put(&t.grants, s.ID, grant{until: now.Add(leaderTerm(s.TTL))})
	return true
}

// Expired returns the sessions whose expiry has to be proposed, and when to ask again.
func (t *Table) Expired(now time.Time, live map[uint64]*grouplog.Session) (expired []uint64, next time.Time) {
	if t.scanned && (t.next.IsZero() || now.Before(t.next)) {
		return nil, t.next
	}
	t.scanned, t.next = true, time.Time{}
	maps.DeleteFunc(t.grants, func(session uint64, _ grant) bool { return live[session] == nil })
	for _, s := range live {
		if g, known := t.grants[s.ID]; !known {
			t.Renew(now, s)
		} else if !now.Before(g.until) {
			t.grants[s.ID] = grant{until: now.Add(expiryRetry), expiring: true}
			expired = append(expired, s.ID)
		}
		t.next = sched.Earlier(t.next, t.grants[s.ID].until)
	}
	slices.Sort(expired)
	return expired, t.next
}
