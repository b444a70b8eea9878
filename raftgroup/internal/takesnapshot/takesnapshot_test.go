package takesnapshot

import (
	"errors"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestFirstViewSetsTheGoal(t *testing.T) {
	var call taking
	for _, step := range []struct {
		view grouppb.TakeSnapshotResponse
		want error
	}{
		{grouppb.TakeSnapshotResponse{Birth: 1, Index: 20, Commits: 5}, nil},
		{grouppb.TakeSnapshotResponse{Birth: 1, Index: 30, Commits: 9}, nil},
		{grouppb.TakeSnapshotResponse{Birth: 1, Recovery: 1}, api.ErrRebuilt},
		{grouppb.TakeSnapshotResponse{Birth: 2}, api.ErrDeleted},
	} {
		if err := call.follow(&step.view); !errors.Is(err, step.want) || call.goal.Commits != 5 || call.after != 20 {
			t.Errorf("after %+v: %v, with the goal %+v after index %d", step.view, err, call.goal, call.after)
		}
	}

	continued := taking{Call: Call{Commits: 3}}
	if err := continued.follow(&grouppb.TakeSnapshotResponse{Birth: 1, Commits: 5}); err != nil || continued.goal.Commits != 3 {
		t.Errorf("a call that continues an earlier one has the goal %+v: %v", continued.goal, err)
	}
}

func TestDisputeVoidsTheSnapshotAndItsChecks(t *testing.T) {
	call := taking{goal: Goal{Commits: 5}, checked: map[id.Node]error{{1}: nil}}
	ref := &grouppb.SnapshotRef{Index: 20, Commits: 5}
	if !call.covers(ref) || call.covers(&grouppb.SnapshotRef{Index: 19, Commits: 4}) || call.covers(nil) {
		t.Fatal("a snapshot must cover the goal exactly if it has as many commits")
	}
	call.noteDispute(&grouppb.TakeSnapshotResponse{Announced: ref, Disputed: true})
	if call.covers(ref) || len(call.checked) > 0 || !call.covers(&grouppb.SnapshotRef{Index: 21, Commits: 5}) {
		t.Error("after a dispute, every member needs a later snapshot")
	}
}

func TestErrorOfRefusals(t *testing.T) {
	for _, test := range []struct {
		kinds        []refusalKind
		want         error
		noSubscriber bool
	}{
		{nil, fault.ErrNoSnapshot, true},
		{[]refusalKind{ended, unavailable}, fault.ErrNoSnapshot, true},
		{[]refusalKind{ended, declined}, fault.ErrNoSnapshot, false},
		{make([]refusalKind, 100*maxListed), fault.ErrNoSnapshot, false},
	} {
		var call taking
		for _, kind := range test.kinds {
			call.refusals = append(call.refusals, refusal{kind: kind, reason: "why"})
		}
		err := call.explainRefusals()
		if !errors.Is(err, test.want) || errors.Is(err, fault.ErrNoSubscriber) != test.noSubscriber || strings.Count(err.Error(), "why") > maxListed {
			t.Errorf("%.5v: %.300v", test.kinds, err)
		}
	}
}
