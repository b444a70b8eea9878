package subscription

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

func TestMarkInTheLogGivesAStateItsKind(t *testing.T) {
	for name, c := range map[string]struct {
		initial, stored string
		want            error
	}{
		"a follower":         {initial: "0", want: errOtherKind},
		"the TypedMachine":   {initial: typedState},
		"an FSM's structure": {initial: fsmSnapshot, stored: fsmSnapshot},
	} {
		var e stateEvidence
		e.noteInitial([]byte(c.initial))
		e.noteStored([]byte(c.stored))
		if e.claim.noteCursor(&grouplog.Cursor{}); e.checkKind() != nil {
			t.Errorf("%s is refused without a mark", name)
		}
		if e.claim.noteCursor(&grouplog.Cursor{PassedTyped: true}); !errors.Is(e.checkKind(), c.want) {
			t.Errorf("%s: got %v, want %v", name, e.checkKind(), c.want)
		}
	}
}

func TestOnlyATypedMachineWithoutDoubtsMarksChanges(t *testing.T) {
	if (Port{unattached(api.SubscriptionConfig{Machine: plainMachine{}})}).MarksChanges() {
		t.Error("a program's own state machine marks its changes")
	}
	user := &droppingMachine{}
	s := unattached(api.SubscriptionConfig{Machine: user})
	port := Port{s}
	s.evidence.noteStored([]byte("{}"))
	if s.machine.noteDecoded(false); !port.MarksChanges() || port.OwesKind() {
		t.Error("after the base, the machine must mark its own changes, and claim nothing else")
	}
	s.obstacles.failedLoad.Store(new(errors.New("another format")))
	if port.MarksChanges() {
		t.Error("it marks changes after Restore has failed")
	}
	s.obstacles.failedLoad.Store(nil)
	user.dropped = errors.New("a field")
	if s.machine.noteDecoded(true); port.MarksChanges() || port.OwesKind() {
		t.Error("it claims the structure after it has dropped a field")
	}
}
