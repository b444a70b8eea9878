package subscription

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

func TestInvitationIsServedOnceWhileItIsRenewed(t *testing.T) {
	port, now := Port{unattached(api.SubscriptionConfig{})}, time.Now()
	inv := port.Invite(5, now)
	if inv.isOpenAt(5, now) {
		t.Error("an entry from before the invitation is served")
	}
	inv.Renew(now.Add(invitationLease))
	if now = now.Add(2 * invitationLease); !inv.isOpenAt(6, now) || !inv.accept(6, now) || inv.accept(7, now) {
		t.Error("a renewed invitation is not served exactly once")
	}
	if got := inv.Status(now.Add(time.Hour)); got != (InvitationStatus{Stage: InvitationAccepted, Index: 6}) {
		t.Errorf("an hour into the production the status is %+v", got)
	}

	inv = port.Invite(7, now)
	now = now.Add(invitationLease + 1)
	if inv.Renew(now); inv.accept(8, now) {
		t.Error("a late renewal revives an invitation")
	}
}

func TestRefusalIsOneShortLine(t *testing.T) {
	port := Port{unattached(api.SubscriptionConfig{})}
	for cause, want := range map[string]string{"panic\nstack": "panic", strings.Repeat("ä", 1000): strings.Repeat("ä", maxRefusalRunes)} {
		inv := port.Invite(1, time.Now())
		inv.Refuse(errors.New(cause))
		inv.Refuse(errors.New("a later reason"))
		if got := inv.Status(time.Now()).Refusal; got != want {
			t.Errorf("the refusal is %q, want %q", got, want)
		}
	}
}

// storingSource counts the snapshots that have bytes.
type storingSource struct {
	logSource
	stored int
}

func (s *storingSource) StoreSnapshot(_ *grouplog.State, _ uint64, write func(io.Writer) error, _ bool) error {
	err := write(io.Discard)
	if err == nil {
		s.stored++
	}
	return err
}

func TestConsumerOfAnInvitation(t *testing.T) {
	for name, test := range map[string]struct {
		state  string
		age    time.Duration
		want   InvitationStage
		stored int
	}{
		"has state":      {state: "state", want: InvitationAccepted, stored: 1},
		"is a stub":      {want: InvitationRefused},
		"comes too late": {state: "state", age: 2 * invitationLease, want: InvitationLapsed},
	} {
		t.Run(name, func(t *testing.T) {
			s := unattached(api.SubscriptionConfig{Provider: func() ([]byte, error) { return []byte(test.state), nil }})
			port, source := Port{s}, new(storingSource)
			port.SetGroup(source)
			inv := port.Invite(1, time.Now().Add(-test.age))
			if test.age == 0 {
				inv.until = inv.until.Add(time.Hour) // the test runs in real time
			}
			data, err := s.delivery.makeSnapshot(&rendezvous{make: true, state: &grouplog.State{Index: 2, Commits: 1}, invitation: inv})
			if err != nil || string(data) != test.state {
				t.Errorf("the consumer gets %q, %v instead of its state", data, err)
			}
			if got := inv.Status(time.Now()).Stage; got != test.want || source.stored != test.stored || port.FailedMake() != 0 {
				t.Errorf("stage %d, %d snapshots stored, failed request %d", got, source.stored, port.FailedMake())
			}
		})
	}
}

// droppingMachine reports what a test sets. The test plays the other calls itself.
type droppingMachine struct {
	api.StateMachine
	dropped error
}

func (m *droppingMachine) Dropped() error { return m.dropped }

func TestMachineThatCannotServeAnInvitation(t *testing.T) {
	for name, test := range map[string]struct {
		dropped error
		writing bool
		want    InvitationStage
	}{
		"incomplete copy":       {dropped: errors.New("a field"), want: InvitationRefused},
		"writes an earlier one": {writing: true, want: InvitationLapsed},
	} {
		t.Run(name, func(t *testing.T) {
			s := unattached(api.SubscriptionConfig{Machine: &droppingMachine{dropped: test.dropped}})
			port, m := Port{s}, s.delivery.machine
			m.noteDropped(false)
			m.writing.Store(test.writing)
			now := time.Now()
			inv := port.Invite(1, now)
			m.capture(&rendezvous{make: true, state: &grouplog.State{Index: 2}, invitation: inv})
			if got := inv.Status(now).Stage; got != test.want || port.FailedMake() != 0 || m.obstacles.skippedMake.Load() != 0 {
				t.Errorf("the stage is %d, want %d, and no refusal of a request", got, test.want)
			}
		})
	}
}
