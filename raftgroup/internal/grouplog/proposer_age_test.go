package grouplog

import (
	"testing"
	"time"
)

func TestAgeSurvivesRetriesAndSettlements(t *testing.T) {
	t.Parallel()
	var p Proposer
	for second := range int64(3) {
		p.Add(Proposal{}, time.Time{})
		p.Stamp(1, time.Unix(second, 0))
	}
	now := time.Unix(10, 0)
	p.Accepted(3, now)
	p.Resend()
	for settled, want := range []time.Duration{10 * time.Second, 9 * time.Second, 8 * time.Second, 0} {
		if p.Reconcile(uint64(settled), now, nil); p.Age(now) != want {
			t.Errorf("with %d settled the age is %s, want %s", settled, p.Age(now), want)
		}
	}
}
