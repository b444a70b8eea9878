package survey

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/text/redact"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestReportOfJointConfiguration(t *testing.T) {
	a, b, c := id.Node{1}, id.Node{2}, id.Node{3}
	got := reportedReplica(&api.GroupStatus{
		Voters: map[id.Replica]id.Node{1: a, 3: c}, Outgoing: map[id.Replica]id.Node{1: a, 2: b}, Learners: map[id.Replica]id.Node{2: b},
		Leader: 1, Commit: 10, Match: map[id.Replica]uint64{1: 12, 2: 4, 3: 10}, Missing: map[id.Replica]api.Missing{2: {}},
	}).Members
	want := []clusterstatus.Member{
		{Replica: 1, Node: a.String(), Voter: true, Outgoing: true, Leader: true},
		{Replica: 2, Node: b.String(), Outgoing: true, Down: true, Lag: 6},
		{Replica: 3, Node: c.String(), Voter: true},
	}
	if !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestReportCutsProgramTextFromOtherCauses(t *testing.T) {
	const hint = " (copycat status on that node's data directory shows the program's error)"
	s, nameOf := id.Structure{15: 1}.String(), func(string) string { return "orders" }
	failed := fmt.Errorf("structure %s: %w: secret %[1]s: %[3]w: secret", s, api.ErrStateMachine, api.ErrProvider)
	short := "structure " + s + ` ("orders"): state machine failed` + hint
	for want, cause := range map[string]error{
		short:                                    fmt.Errorf("%w\nsecret stack", failed),
		fault.ErrNoQuorum.Error() + "; " + short: fmt.Errorf("%w; %w", fault.ErrNoQuorum, failed),
		"first\n" + short:                        errors.Join(errors.New("first"), fault.Also(failed, fault.ErrNoReplica)),
		"snapshot provider failed" + hint:        fmt.Errorf("%w: %w", api.ErrProvider, failed),
		"state machine failed; no details":       redact.Safe{Err: fmt.Errorf("%w; no details", api.ErrStateMachine)},
		"disk state machine failed: is full":     errors.New("disk state machine failed: is full"),
	} {
		if got := withoutProgramText(names.AnnotateError(cause, nameOf), nameOf).Error(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
