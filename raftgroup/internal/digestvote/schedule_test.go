package digestvote

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/snapshot"
)

func TestWhenARoundIsDue(t *testing.T) {
	t.Parallel()
	var s Schedule
	st := votingState("")
	for _, step := range []struct {
		name      string
		at        time.Duration
		copy      Copy
		lastRound uint64
		due       time.Duration // 0: never
	}{
		{"no change", 0, Copy{Session: 1}, 0, 0},
		{"a change", time.Second, Copy{Session: 1, Uncovered: true}, 0, 61 * time.Second},
		{"more changes", 30 * time.Second, Copy{Session: 1, Uncovered: true}, 0, 61 * time.Second},
		{"another copy's round", 40 * time.Second, Copy{Session: 1, Uncovered: true}, 7, 100 * time.Second},
		{"a costly digest", 41 * time.Second, Copy{Session: 1, Uncovered: true, NotBefore: fixture.T0.Add(time.Hour)}, 7, time.Hour},
		{"all is covered", time.Hour, Copy{Session: 1}, 9, 0},
		{"older sessions go first", time.Hour, Copy{Session: 3, Uncovered: true}, 9, time.Hour + 64*time.Second},
	} {
		s.Plan(step.copy, step.lastRound, st, fixture.T0.Add(step.at))
		want := fixture.T0.Add(step.due)
		if s.IsDue(want.Add(-1)) || s.IsDue(want.Add(time.Millisecond)) != (step.due != 0) {
			t.Errorf("%s: a round is due at %v, want after %v", step.name, s.Due(), step.due)
		}
	}
}

func TestDigestIsSettledByVotesOrTime(t *testing.T) {
	t.Parallel()
	c := &divergence.Committed{Index: 10}
	if IsSettled(c, votingState("a"), 0) || !IsSettled(c, votingState("aa"), 0) || !IsSettled(c, votingState("a"), digestWait) {
		t.Error("a replay does not wait for the votes that could change the result, or waits for others")
	}
}

func TestSnapshotOutlastsItsRound(t *testing.T) {
	t.Parallel()
	st, ref := votingState("a"), snapshot.Ref{Maker: 1, Index: 10}
	for index := range uint64(divergence.Rounds) {
		st.Digests.Add(divergence.Vote{Session: 1, Index: 11 + index}, st.IsLive)
	}
	for producer, want := range map[*Voter]bool{{}: true, {accusedAt: 12}: false, nil: false} {
		if wait, ok := new(Check).Verdict(ref, producer, st, true, fixture.T0); wait || ok != want {
			t.Errorf("with the producer %+v, wait is %t and ok is %t", producer, wait, ok)
		}
	}
}
