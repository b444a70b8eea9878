package digestvote

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// votingState has the sessions 1 to 3, each on its own node. It takes their digests for index 10 in
// that order, a letter for each.
func votingState(digests string) *grouplog.State {
	st := fixture.NewTestState()
	st.Digests, st.Sessions.Live = &divergence.Tally{}, make(map[uint64]*grouplog.Session)
	for s := range uint64(3) {
		st.Sessions.Live[s+1] = &grouplog.Session{ID: s + 1, Node: fixture.NodeN(int(s + 1))}
	}
	for i := range digests {
		st.Digests.Add(divergence.Vote{Session: uint64(i + 1), Index: 10, Sum: divergence.Sum{digests[i]}}, st.IsLive)
	}
	return st
}

func TestWhichDigestsAreProposed(t *testing.T) {
	t.Parallel()
	digests := []divergence.Vote{{Session: 3, Index: 10}, {Session: 2, Index: 20}, {Session: 3, Index: 20}}
	for name, c := range map[string]struct {
		voter Voter
		tally string
		want  []divergence.Vote
	}{
		"those of the session":                           {Voter{}, "", []divergence.Vote{digests[0], digests[2]}},
		"none twice":                                     {Voter{}, "aaa", digests[2:]},
		"an outvoted copy's are discounted":              {Voter{outvoted: true}, "aaa", []divergence.Vote{{Session: 3, Index: 20, Discounted: true}}},
		"so are those after a tie of an earlier session": {Voter{tied: true}, "aaa", []divergence.Vote{{Session: 3, Index: 20, Discounted: true}}},
		"a tied copy waits for a witness":                {Voter{}, "abc", nil},
	} {
		if got := c.voter.Pending(digests, 3, votingState(c.tally)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestNewDigestDoesNotWaitForTheRetry(t *testing.T) {
	t.Parallel()
	var v Voter
	if now := fixture.T0; !v.Take(10, now) || v.Take(10, now) || !v.Take(20, now) || !v.Take(20, now.Add(digestRetry)) {
		t.Error("digests are not proposed at once, and again after the retry time")
	}
}

func TestEachVerdictIsReportedOnce(t *testing.T) {
	t.Parallel()
	var v Voter
	if err := v.Follow(2, votingState("aa"), new(grouplog.Dispute)); err != nil {
		t.Fatalf("copies that agree: %v", err)
	}
	if err := v.Follow(2, votingState("ab"), new(grouplog.Dispute)); err == nil || !err.Own || len(err.Tied) != 2 || !v.tied {
		t.Fatalf("a tie: %v", err)
	}
	outvoted := votingState("aba")
	err := v.Follow(2, outvoted, new(grouplog.Dispute))
	if err == nil || !slices.Equal(err.Outvoted, []string{fixture.NodeN(2).String()}) || !v.outvoted || v.tied {
		t.Fatalf("an outvoted copy: %v", err)
	}
	if err.Outvoted[0] = "changed by the receiver"; v.Follow(2, outvoted, new(grouplog.Dispute)) != nil {
		t.Error("the same verdict is reported again")
	}
	if !HasDiverged(outvoted, new(grouplog.Dispute), fixture.NodeN(2)) || HasDiverged(outvoted, new(grouplog.Dispute), fixture.NodeN(1)) {
		t.Error("not exactly the outvoted node has diverged")
	}
}

func TestSnapshotWaitsForDigests(t *testing.T) {
	t.Parallel()
	ref := snapshot.Ref{Index: 10, Maker: 1}
	for name, c := range map[string]struct {
		tally     string
		producer  *Voter
		hasLeader bool
		waited    time.Duration
		wait, ok  bool
	}{
		"its own digest is pending": {"", &Voter{}, true, time.Hour, true, false},
		"its producer has ended":    {"", nil, true, 0, false, false},
		"the others are pending":    {"a", nil, true, digestWait - 1, true, true},
		"the others are late":       {"a", nil, true, digestWait, false, true},
		"nobody can vote":           {"a", nil, false, time.Hour, true, true},
		"a majority agrees":         {"aa", nil, true, 0, false, true},
		"it is outvoted":            {"abb", nil, true, 0, false, false},
	} {
		var check Check
		st := votingState(c.tally)
		check.Verdict(ref, c.producer, st, c.hasLeader, fixture.T0)
		if wait, ok := check.Verdict(ref, c.producer, st, c.hasLeader, fixture.T0.Add(c.waited)); wait != c.wait || ok != c.ok {
			t.Errorf("%s: waits %t, may be announced %t", name, wait, ok)
		}
	}
}

func TestAccusationOutlastsItsVerdict(t *testing.T) {
	t.Parallel()
	var v Voter
	if err := v.Follow(1, votingState("aba"), new(grouplog.Dispute)); err == nil || v.WasAccusedSince(10) {
		t.Fatalf("a copy of the majority is accused, or is told nothing: %v", err)
	}
	if v.Follow(2, votingState("aba"), new(grouplog.Dispute)) == nil || v.Follow(2, votingState(""), new(grouplog.Dispute)) != nil {
		t.Fatal("the verdict has not come and gone")
	}
	if !v.WasAccusedSince(10) || v.WasAccusedSince(11) {
		t.Errorf("accused at %d, want 10", v.accusedAt)
	}
}

func TestDisputeOutlastsItsRoundAndItsSuspects(t *testing.T) {
	t.Parallel()
	st, dispute := votingState("aba"), new(grouplog.Dispute)
	st.Announced.Ref = snapshot.Ref{Index: 10, Maker: 2}
	dispute.Follow(st)
	for round := range uint64(divergence.Rounds) {
		st.Digests.Add(divergence.Vote{Session: 1, Index: 11 + round}, st.IsLive)
		dispute.Follow(st)
	}
	var v Voter
	if e := v.Follow(2, st, dispute); st.IsSnapshotDisputed() || e == nil || !e.SnapshotDisputed {
		t.Errorf("the round is still open, or the subscriber is told %v", e)
	}
	if !HasDiverged(st, dispute, fixture.NodeN(1)) {
		t.Error("a copy may be rebuilt from the disputed snapshot")
	}

	delete(st.Sessions.Live, 2)
	if e := Describe(st, dispute); e == nil || !e.SnapshotDisputed || e.Index != 10 {
		t.Errorf("after the outvoted copy has stopped: %v", e)
	}
	if e := v.Follow(1, st, dispute); e != nil {
		t.Errorf("a subscriber gets an error without a suspect: %v", e)
	}
	if st.Announced.Ref = (snapshot.Ref{Index: 20, Maker: 1}); Describe(st, dispute) != nil {
		t.Error("the next snapshot is disputed too")
	}
}
