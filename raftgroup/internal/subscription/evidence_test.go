package subscription

import (
	"errors"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	mapSnapshot = "\xC5\x7C\x01\x01\x00"
	fsmSnapshot = "\x89CCFSM\n\x01"
	typedState  = "typed/1\n{}"
)

// result is what a provider returns after so many commits, and why that is refused.
type result struct {
	data    string
	commits uint64
	refusal error
}

func TestVerdictOnAProvidersResults(t *testing.T) {
	for name, c := range map[string]struct {
		initial, stored string
		initialErr      error
		allowEmpty      bool
		results         []result
	}{
		"an empty stub":            {results: []result{{"", 1, errUnchanged}, {"", 2, errUnchanged}}},
		"a constant stub":          {initial: "{}", results: []result{{"{}", 1, errUnchanged}, {"", 2, errUnchanged}, {"{}", 3, errUnchanged}}},
		"a map fills and empties":  {initial: "{}", results: []result{{"{}", 1, errUnchanged}, {"{a}", 2, nil}, {"{}", 3, nil}, {"", 4, nil}}},
		"the same length":          {initial: "0", results: []result{{"1", 1, nil}}},
		"the base is no evidence":  {initial: "{}", results: []result{{"{base}", 0, nil}, {"{}", 1, errUnchanged}}},
		"no result at the start":   {initial: "{}", initialErr: errors.New("not loaded"), results: []result{{"", 1, errUnchanged}, {"{}", 2, nil}}},
		"a stub that failed":       {initialErr: errors.New("not loaded"), results: []result{{"{}", 1, errOnlyResult}, {"", 2, errUnchanged}, {"{}", 3, errOnlyResult}}},
		"a copy that failed":       {initialErr: errors.New("not loaded"), results: []result{{"{a}", 1, errOnlyResult}, {"{b}", 2, nil}, {"{a}", 3, nil}}},
		"too large for a stub":     {initialErr: errors.New("not loaded"), results: []result{{strings.Repeat("a", maxStubBytes+1), 1, nil}}},
		"AllowEmpty":               {initial: "{}", allowEmpty: true, results: []result{{"{}", 1, nil}, {"", 2, nil}}},
		"follows a ready-made map": {initial: "0", stored: mapSnapshot, results: []result{{"7", 7, errOtherKind}, {mapSnapshot, 8, errOtherKind}}},
		"follows an FSM":           {stored: fsmSnapshot, allowEmpty: true, results: []result{{"", 1, errOtherKind}}},
		"follows a TypedMachine":   {initial: "0", stored: typedState, results: []result{{"7", 7, errOtherKind}}},
		"is an FSM":                {initial: fsmSnapshot, stored: fsmSnapshot + "a", results: []result{{fsmSnapshot + "b", 1, nil}}},
		"an FSM on a map":          {initial: fsmSnapshot, stored: mapSnapshot, results: []result{{fsmSnapshot + "b", 1, errOtherKind}}},
	} {
		t.Run(name, func(t *testing.T) {
			var data string
			s := unattached(api.SubscriptionConfig{AllowEmpty: c.allowEmpty, Provider: func() ([]byte, error) { return []byte(data), nil }})
			port, source := Port{s}, new(storingSource)
			port.SetGroup(source)
			s.delivery.noteProviderAnswer([]byte(c.initial), c.initialErr)
			s.evidence.noteStored([]byte(c.stored))
			for i, r := range c.results {
				index, stored := uint64(i+1), source.stored
				data = r.data
				request(t, s, index, r.commits)
				isRefused := port.FailedMake() == index
				if got := port.Refusal(); !errors.Is(got, r.refusal) || isRefused != (got != nil) || isRefused != (source.stored == stored) {
					t.Errorf("%q after %d commits: refused: %t, because of %v; want %v", r.data, r.commits, isRefused, got, r.refusal)
				}
			}
			if e, ok, _ := s.errs.next(); ok {
				t.Errorf("the error channel has %v", e.err)
			}
		})
	}
}

// request plays a request for a snapshot to a consumer, and reports whether that has got a nil.
func request(t *testing.T, s *Subscription, index, commits uint64) (gotNil bool) {
	t.Helper()
	at := grouplog.NewState(s.source().Key(), map[id.Replica]id.Node{1: {1}}, grouplog.Options{})
	at.Index, at.Commits = index, commits
	d := deliverer{delivery: &s.delivery, cursor: grouplog.Cursor{State: at}}
	if d.beginMake(&rendezvous{}) != stepDeliver {
		return false
	}
	if _, err := s.delivery.makeSnapshot(d.rendezvous); err != nil || d.rendezvous.rewind != nil {
		t.Errorf("the consumer gets the error %v, or is set back", err)
	}
	return true
}

func TestRefusedConsumerGetsNoNilUntilAChange(t *testing.T) {
	s := unattached(api.SubscriptionConfig{Provider: func() ([]byte, error) { return nil, nil }})
	port := Port{s}
	port.SetGroup(new(storingSource))
	if !request(t, s, 1, 5) || request(t, s, 2, 5) || port.FailedMake() != 2 {
		t.Error("a repeated request is not refused without a nil")
	}
	if !request(t, s, 3, 6) {
		t.Error("the consumer is not asked after a change")
	}
}

type (
	plainMachine    struct{ api.StateMachine }
	sizedMachine    struct{ api.StateMachine }
	checkingMachine struct{ api.StateMachine }
)

func (sizedMachine) StateSize() int64       { return -1 }
func (checkingMachine) ChecksSnapshotKind() {}

func TestWhichMachinesNeedNoEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		machine             api.StateMachine
		isTrusted, ownsKind bool
	}{
		"plain":      {machine: plainMachine{}},
		"StateSize":  {machine: sizedMachine{}, isTrusted: true},
		"typed":      {machine: &droppingMachine{}, isTrusted: true},
		"ready-made": {machine: checkingMachine{}, isTrusted: true, ownsKind: true},
	} {
		e := &unattached(api.SubscriptionConfig{Machine: c.machine}).evidence
		e.noteStored([]byte(mapSnapshot))
		if e.isTrusted() != c.isTrusted || (e.checkKind() == nil) != c.ownsKind {
			t.Errorf("%s: trusted: %t; on a ready-made map: %v", name, e.isTrusted(), e.checkKind())
		}
	}
}

func TestKindOf(t *testing.T) {
	for head, want := range map[string]stateKind{
		"": programsOwn, "{}": programsOwn, mapSnapshot: readyMade, fsmSnapshot: hashiraft, "\x89CCFSM": programsOwn,
		"\xC5\x7C\x01": programsOwn, "\xC5\x7C\x00\x00": programsOwn, "\xC5\x7C\x01\x00": programsOwn,
		"\xC5\x7C\x80\x01": programsOwn, "\xC5\x7C\x01\x80": programsOwn,
	} {
		if got := kindOf([]byte(head)); got != want {
			t.Errorf("%q is of kind %q, want %q", head, got, want)
		}
	}
}

// TakeSnapshot cuts a long refusal, which must not lose its remedy.
func TestRefusalsNameTheirRemedies(t *testing.T) {
	for cause, remedy := range map[error]string{errUnchanged: "clears its copy before it calls", errOnlyResult: "accepted if it differs"} {
		inv := new(Invitation)
		inv.Refuse(cause)
		if text := inv.status.Refusal; !strings.Contains(text, remedy) || !strings.HasSuffix(text, declareState) {
			t.Errorf("the refusal is %q", text)
		}
	}
}
