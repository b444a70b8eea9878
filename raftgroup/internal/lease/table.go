package lease

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

const (
	// expiryRetry is the pause before an expiry that has not been applied is proposed again.
	expiryRetry = 500 * time.Millisecond
	// firstCheckpoint is how long holders have to reach a new leader before it lists them as silent.
	firstCheckpoint = 500 * time.Millisecond
	// absentCheckpoint is the same for a session without a TTL, from when gossip has lost its node.
	absentCheckpoint = 2 * time.Second
	// absentRepeat is the least pause before that is repeated, which wakes a group that has quiesced without the node.
	absentRepeat = 30 * time.Second
)

// Table is a leader's record of how long sessions have been silent. Each term starts with the zero value.
type Table struct {
	grants  map[uint64]grant
	next    time.Time // no grant needs attention before it; zero: there is none
	scanned bool      // grants has every session with a TTL
	paused  bool      // some grant may be paused

	stale     bool   // a checkpoint is due
	proposed  uint64 // serial of the last checkpoint of this term
	committed uint64
}

type grant struct {
	since     time.Time // the session has been silent since then, at least
	inherited bool      // since comes from the previous leader
	expiring  time.Time // when its expiry was last proposed. That may be in the log, so it must not be renewed.
	sent      int64     // the latest KeepAlive.Sent
	paused    bool      // only its replica's silence counts. since is zero while the leader hears from that

	listAt  time.Time     // when a checkpoint has to list it next
	pause   time.Duration // before listAt; it doubles, so a long silence costs few entries
	repeat  time.Duration // the least pause after the first
	listed  bool          // checkpoints list it
	resetBy uint64        // the serial of the first checkpoint after its last renewal, if one listed it before
}

func newGrant(now time.Time, pause time.Duration) grant {
	return grant{since: now, listAt: now.Add(pause), pause: pause}
}

// put replaces a session's grant, and voids what checkpoints say about the old one.
func (t *Table) put(session uint64, g grant) {
	old := t.grants[session]
	g.sent = max(g.sent, old.sent)
	if g.resetBy = old.resetBy; old.listed {
		g.resetBy, t.stale = t.proposed+1, true
	}
	lazymap.Put(&t.grants, session, g)
	t.next = sched.Earlier(t.next, g.listAt)
}

// Opened notes that the group has a new session.
func (t *Table) Opened() { t.scanned = false }

// Inherit continues the previous leader's count for the sessions that have not been renewed since.
// It must precede Expired.
func (t *Table) Inherit(now time.Time, silent Silences) {
	for session, since := range silent {
		if _, renewed := t.grants[session]; !renewed {
			g := newGrant(now, firstCheckpoint)
			g.since, g.inherited, g.listed, t.stale = since, true, true, true
			t.put(session, g)
		}
	}
}

// Renew extends or pauses a session, unless it is being expired or a later keep-alive has said otherwise.
// Acknowledge it only after IsRenewed.
func (t *Table) Renew(now time.Time, s *grouplog.Session, sent int64, pause bool) bool {
	if s.TTL == 0 || !t.grants[s.ID].expiring.IsZero() {
		return false
	}
	if old := t.grants[s.ID]; sent < old.sent && (pause || old.paused) {
		return false
	}
	g := newGrant(now, LeaderTerm(s.TTL)/2)
	if pause {
		g, t.paused = grant{paused: true}, true
	}
	g.sent = sent
	t.put(s.ID, g)
	return true
}

// Revoke makes a session due for Expired, which the caller must call next. Only a session without a lease may be revoked.
func (t *Table) Revoke(now time.Time, s *grouplog.Session) {
	if t.grants[s.ID].expiring.IsZero() {
		t.put(s.ID, grant{since: now.Add(-LeaderTerm(s.TTL)), listAt: now.Add(LeaderTerm(s.TTL))})
		t.next = now
	}
}

// Silence says since when the leader has not heard from the replica on a session's node. It is zero if it does.
type Silence func(*grouplog.Session) time.Time

// CheckPaused has the next Expired ask for the silence of paused sessions.
func (t *Table) CheckPaused() { t.scanned = t.scanned && !t.paused }

// followPaused starts or ends the count for a paused session. Nothing relies on its lease, so it needs no
// margin for clocks, and the count may start before the leader has noticed.
func (t *Table) followPaused(s *grouplog.Session, silentSince time.Time) {
	switch g := t.grants[s.ID]; {
	case !g.expiring.IsZero() || g.since.IsZero() == silentSince.IsZero():
	case silentSince.IsZero():
		t.put(s.ID, grant{paused: true})
	default:
		g = newGrant(silentSince.Add(holderTerm(s.TTL)-LeaderTerm(s.TTL)), LeaderTerm(s.TTL)/2)
		g.paused = true
		t.put(s.ID, g)
	}
}

// IsRenewed reports whether the log has voided every checkpoint that counts from before the last Renew.
func (t *Table) IsRenewed(session uint64) bool { return t.grants[session].resetBy <= t.committed }

// Absent starts to count for a session without a TTL, whose node gossip has lost. It returns the time to
// count from, which is earlier if the previous leader had lost the node too.
func (t *Table) Absent(now time.Time, session uint64) (since time.Time) {
	g := t.grants[session]
	if !g.inherited {
		g = newGrant(now, absentCheckpoint)
		g.repeat = absentRepeat
		t.put(session, g)
		return now
	}
	g.inherited = false
	t.grants[session] = g
	return g.since
}

// Present ends the count that Absent or Inherit has started for a session without a TTL.
func (t *Table) Present(session uint64) {
	t.stale = t.stale || t.grants[session].listed
	delete(t.grants, session)
}

// Expired returns the sessions whose expiry has to be proposed, and when to ask again.
func (t *Table) Expired(now time.Time, live map[uint64]*grouplog.Session, silence Silence) (expired []uint64, next time.Time) {
	if t.scanned && (t.next.IsZero() || now.Before(t.next)) {
		return nil, t.next
	}
	for _, s := range live {
		if g, known := t.grants[s.ID]; !known && s.TTL > 0 {
			t.put(s.ID, newGrant(now, firstCheckpoint))
		} else if g.paused {
			t.followPaused(s, silence(s))
		}
	}
	t.scanned, t.next = true, time.Time{}
	maps.DeleteFunc(t.grants, func(session uint64, _ grant) bool { return live[session] == nil })
	for session, g := range t.grants {
		if g.since.IsZero() {
			continue
		}
		if !now.Before(g.listAt) {
			g.pause = max(2*g.pause, g.repeat)
			g.listAt, g.listed, t.stale = now.Add(g.pause), true, true
		}
		if ttl := live[session].TTL; ttl > 0 {
			if !now.Before(g.expiresAt(ttl)) {
				g.expiring, expired = now, append(expired, session)
			}
			t.next = sched.Earlier(t.next, g.expiresAt(ttl))
		}
		t.grants[session], t.next = g, sched.Earlier(t.next, g.listAt)
	}
	slices.Sort(expired)
	return expired, t.next
}

func (g grant) expiresAt(ttl time.Duration) time.Time {
	if !g.expiring.IsZero() {
		return g.expiring.Add(expiryRetry)
	}
	return g.since.Add(LeaderTerm(ttl))
}

// Checkpoint passes a checkpoint that is due to propose, which appends it to this leader's log or fails.
// After an error the checkpoint is still due.
func (t *Table) Checkpoint(now time.Time, propose func(*grouppb.LeaseCheckpoint) error) error {
	if !t.stale {
		return nil
	}
	m := &grouppb.LeaseCheckpoint{Serial: t.proposed + 1}
	for session, g := range t.grants {
		if g.listed {
			m.Silent = append(m.Silent, &grouppb.Silence{Session: session, Duration: int64(now.Sub(g.since))})
		}
	}
	slices.SortFunc(m.Silent, func(a, b *grouppb.Silence) int { return cmp.Compare(a.Session, b.Session) })
	if err := propose(m); err != nil {
		return err
	}
	t.proposed, t.stale = m.Serial, false
	return nil
}

// Committed notes that a checkpoint of this term has been applied.
func (t *Table) Committed(m *grouppb.LeaseCheckpoint) { t.committed = m.Serial }
