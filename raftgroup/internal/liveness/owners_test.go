package liveness

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
)

func TestOwnersMonitorEachNodeOnce(t *testing.T) {
	t.Parallel()
	var o Owners[int]
	watch := OwnerWatch{Owners: []id.Node{far}, Witnesses: []id.Node{near, far}}
	for group := range 100 {
		o.Replace(group, OwnerWatch{}, watch)
	}
	if got := o.Monitored(); !slices.Equal(got, []id.Node{near, far}) || len(o.GroupsOf(far)) != 100 || len(o.GroupsOf(near)) != 0 {
		t.Fatalf("monitors %v, with %d groups of the owner and %d of the witness", got, len(o.GroupsOf(far)), len(o.GroupsOf(near)))
	}
	for group := range 99 {
		o.Replace(group, watch, OwnerWatch{})
	}
	if got := o.GroupsOf(far); !slices.Equal(got, []int{99}) || len(o.Monitored()) != 2 {
		t.Fatalf("the owner has the groups %v, and %d nodes are monitored", got, len(o.Monitored()))
	}
	if o.Replace(99, watch, OwnerWatch{}); len(o.Monitored()) != 0 {
		t.Errorf("still monitors %v", o.Monitored())
	}
}

// The far node is silent throughout, and suspected after four ticks. A script has one character for each tick of the
// near one: h heard, . silent, W heard and a witness.
func TestWitnessIsHeardAsLongAsTheSuspectIsSilent(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"its link works":      "hhhhWW",
		"one message is late": "hh.hWW",
		"both are cut off":    "h.......",
		"its link heals":      "h.....hhhWW",
	} {
		s, now := newSilence(30*time.Millisecond), time.Unix(0, 0)
		for i, step := range script {
			s.FollowAny(near)
			s.FollowAny(far)
			if step != '.' {
				s.Heard(near)
			}
			now = now.Add(tick)
			s.Tick(now)
			if got := s.Suspects(far) && s.Witnesses(near, far); got != (step == 'W') {
				t.Errorf("%s: tick %d: a witness: %t", name, i, got)
			}
		}
	}
}

func TestRefusedSince(t *testing.T) {
	t.Parallel()
	var r Refusals
	at := time.Unix(10, 0)
	r.Refused(far, at)
	if !r.RefusedSince(far, at.Add(-time.Second)) || r.RefusedSince(far, at) || !r.Refuses(far) {
		t.Error("a refusal must count only for earlier times")
	}
}
