package subscription

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// droppingMachine reports what a test sets. The test plays the other calls itself.
type droppingMachine struct {
	api.StateMachine
	dropped error
}

func (m *droppingMachine) Dropped() error { return m.dropped }

// Data that is dropped after the capture stays in the log, so the copy's next snapshot would erase it.
func TestLastResortCompletesACopyUnlessItDropsMore(t *testing.T) {
	for name, afterCapture := range map[string]error{"nothing more": nil, "more": errors.New("another field")} {
		t.Run(name, func(t *testing.T) {
			user := &droppingMachine{dropped: errors.New("a field")}
			m := unattached(api.SubscriptionConfig{Machine: user}).delivery.machine
			m.noteDropped(false)

			const index = 7
			m.noteCaptured(index)
			user.dropped = afterCapture
			m.noteDropped(false)
			if !m.isIncomplete() {
				t.Fatal("the copy is complete before the group has adopted its snapshot")
			}

			var adopted grouplog.State
			adopted.Announced.Ref.Index = index
			m.followOwnSnapshot(&adopted)
			if got, want := m.isIncomplete(), afterCapture != nil; got != want {
				t.Errorf("the copy is incomplete: %t, want %t", got, want)
			}
		})
	}
}
