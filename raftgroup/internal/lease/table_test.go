package lease

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const ttl = 10 * time.Second

var start = time.Unix(1000, 0)

// leader is a table with two live sessions: 1 has a TTL, and 2 has none.
type leader struct {
	Table
	live        map[uint64]*grouplog.Session
	silentSince time.Time // of the sessions' replicas
}

func newLeader() *leader {
	return &leader{live: map[uint64]*grouplog.Session{1: {ID: 1, TTL: ttl}, 2: {ID: 2}}}
}

func (l *leader) renew(at time.Duration) bool {
	return l.Renew(start.Add(at), l.live[1], int64(at), false)
}

// step returns what the leader proposes at a time.
func (l *leader) step(at time.Duration) (expired []uint64, checkpoint *grouppb.LeaseCheckpoint) {
	expired, _ = l.Expired(start.Add(at), l.live, func(*grouplog.Session) time.Time { return l.silentSince })
	_ = l.Checkpoint(start.Add(at), func(m *grouppb.LeaseCheckpoint) error { checkpoint = m; return nil })
	return expired, checkpoint
}

func (l *leader) expiresAt(t *testing.T, at time.Duration) {
	t.Helper()
	early, _ := l.step(at - 1)
	if due, _ := l.step(at); len(early) > 0 || !slices.Equal(due, []uint64{1}) {
		t.Fatalf("expires %v just before %s, and %v then", early, at, due)
	}
}

func TestLeaderOutwaitsHolderOnSlewedClocks(t *testing.T) {
	for _, ttl := range []time.Duration{MinTTL, ttl, time.Hour, MaxTTL} {
		if holder, leader := holderTerm(ttl).Seconds()/(1-1.0/12), LeaderTerm(ttl).Seconds()/(1+1.0/12); leader <= holder {
			t.Errorf("TTL %s: the holder counts %f s, the leader %f s", ttl, holder, leader)
		}
	}
}

func TestSessionExpiresAfterItsLastRenewal(t *testing.T) {
	l := newLeader()
	l.step(0)
	l.expiresAt(t, LeaderTerm(ttl))

	l = newLeader()
	for at := time.Duration(0); at <= time.Minute; at += time.Second {
		renewed := l.renew(at)
		if expired, checkpoint := l.step(at); !renewed || !l.IsRenewed(1) || expired != nil || checkpoint != nil {
			t.Fatalf("at %s: renewed %t, proposes %v and %v", at, renewed, expired, checkpoint)
		}
	}
	l.expiresAt(t, time.Minute+LeaderTerm(ttl))
}

func TestProposedExpiryIsFinal(t *testing.T) {
	l := newLeader()
	l.renew(0)
	l.expiresAt(t, LeaderTerm(ttl))
	if l.renew(LeaderTerm(ttl)) {
		t.Error("renewed a session whose expiry may commit")
	}
	l.expiresAt(t, LeaderTerm(ttl)+expiryRetry)
}

func TestRenewalWaitsUntilCheckpointIsVoid(t *testing.T) {
	l := newLeader()
	l.renew(0)
	_, listing := l.step(ttl)
	if len(listing.GetSilent()) != 1 || listing.Silent[0].Duration != int64(ttl) {
		t.Fatalf("checkpoint %v", listing)
	}
	l.renew(ttl)
	refused := errors.New("dropped")
	if err := l.Checkpoint(start.Add(ttl), func(*grouppb.LeaseCheckpoint) error { return refused }); !errors.Is(err, refused) {
		t.Fatal(err)
	}
	_, reset := l.step(ttl)
	if reset == nil || len(reset.Silent) > 0 {
		t.Fatalf("reset %v", reset)
	}
	l.Committed(listing)
	if l.renew(ttl + 1); l.IsRenewed(1) {
		t.Error("would acknowledge while the next leader could count from the old renewal")
	}
	if l.Committed(reset); !l.IsRenewed(1) {
		t.Error("does not acknowledge after the reset")
	}
}

func TestNextLeaderContinuesTheCount(t *testing.T) {
	silent := Silences{1: start.Add(-4 * time.Second), 2: start.Add(-time.Minute), 3: start}
	l := newLeader()
	l.Inherit(start, silent)
	if _, repeated := l.step(0); len(repeated.GetSilent()) != 2 {
		t.Errorf("repeats %v", repeated)
	}
	if since := l.Absent(start, 2); !since.Equal(silent[2]) {
		t.Errorf("absent since %s", since)
	}
	l.Present(2)
	if _, reset := l.step(1); len(reset.GetSilent()) != 1 || !l.Absent(start, 2).Equal(start) {
		t.Errorf("after the node's return: %v", reset)
	}
	l.expiresAt(t, LeaderTerm(ttl)-4*time.Second)

	l = newLeader()
	l.renew(0)
	l.Inherit(start, silent)
	l.expiresAt(t, LeaderTerm(ttl))
}

func TestLongSilenceCostsFewEntries(t *testing.T) {
	l, entries := newLeader(), 0
	l.live[1].TTL = MaxTTL
	for now := start; now.Sub(start) < MaxTTL; _, now = l.Expired(now, l.live, nil) {
		if _, checkpoint := l.step(now.Sub(start)); checkpoint != nil {
			entries++
		}
	}
	if entries == 0 || entries > 30 {
		t.Errorf("%d checkpoints", entries)
	}
}

func TestCheckpointCountsOnlyForTheNextTerm(t *testing.T) {
	type entry struct{ index, term uint64 }
	for name, c := range map[string]struct {
		after []entry
		want  Silences
	}{
		"next term":                     {[]entry{{6, 2}, {7, 4}}, Silences{1: start.Add(-time.Second)}},
		"same term":                     {[]entry{{6, 2}}, nil},
		"a leader that did not repeat":  {[]entry{{6, 3}, {7, 4}}, nil},
		"a snapshot in between":         {[]entry{{9, 2}, {10, 4}}, nil},
		"a snapshot up to the election": {[]entry{{9, 4}}, nil},
	} {
		var l Ledger
		l.Advance(5, 2)
		l.Record(start, &grouppb.LeaseCheckpoint{Silent: []*grouppb.Silence{{Session: 1, Duration: int64(time.Second)}}})
		var got Silences
		for _, e := range c.after {
			got = l.Advance(e.index, e.term)
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: inherits %v", name, got)
		}
	}
}

func (l *leader) pause(at, sent time.Duration) bool {
	return l.Renew(start.Add(at), l.live[1], int64(sent), true)
}

func TestPausedSessionExpiresOnlyWhenItsReplicaIsSilent(t *testing.T) {
	l := newLeader()
	l.pause(0, 0)
	silence := func(since time.Time, at time.Duration) {
		t.Helper()
		l.silentSince = since
		l.CheckPaused()
		if expired, _ := l.step(at); len(expired) > 0 {
			t.Fatalf("expired at %s", at)
		}
	}
	silence(time.Time{}, time.Hour)
	silence(start.Add(time.Hour), time.Hour+ttl)
	silence(time.Time{}, 2*time.Hour)
	silence(start.Add(2*time.Hour), 2*time.Hour+time.Second)
	l.expiresAt(t, 2*time.Hour+holderTerm(ttl))
}

func TestPausesAndRenewalsCountInTheOrderOfSending(t *testing.T) {
	l := newLeader()
	if !l.renew(2*time.Second) || l.pause(3*time.Second, time.Second) {
		t.Fatal("a late pause was accepted")
	}
	l.expiresAt(t, 2*time.Second+LeaderTerm(ttl))

	l = newLeader()
	if !l.pause(0, 2*time.Second) || l.renew(time.Second) {
		t.Fatal("a late renewal was accepted")
	}
	l.renew(time.Hour)
	l.expiresAt(t, time.Hour+LeaderTerm(ttl))
}

func TestRevokedSessionExpiresAtOnce(t *testing.T) {
	for _, paused := range []bool{false, true} {
		l := newLeader()
		l.step(0)
		l.Renew(start.Add(time.Second), l.live[1], 1, paused)
		l.step(time.Second)
		l.Revoke(start.Add(2*time.Second), l.live[1])
		if expired, checkpoint := l.step(2 * time.Second); !slices.Equal(expired, []uint64{1}) || checkpoint != nil {
			t.Fatalf("paused %t: expires %v, with the checkpoint %v", paused, expired, checkpoint)
		}
		if l.renew(2 * time.Second) {
			t.Errorf("paused %t: a revoked session was renewed", paused)
		}
		l.Revoke(start.Add(2*time.Second+expiryRetry/2), l.live[1]) // the suspicion lasts
		l.expiresAt(t, 2*time.Second+expiryRetry)
	}
}
