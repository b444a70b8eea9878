package takesnapshot

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/fault"
)

func TestDropOlderWaitsForEveryLiveNode(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		other     member
		firstDrop time.Duration // of the first node
		isNamed   bool
	}{
		"a member catches up":                {member{holdsAt: 8 * s}, 8 * s, false},
		"a slow joiner":                      {member{seedsUntil: 50 * s, receivesUntil: 50 * s, joinsAt: 51 * s, holdsAt: 55 * s}, 55 * s, false},
		"a stalled joiner":                   {member{seedsUntil: never, joinsAt: never}, fetchPatience, true},
		"a removed replica":                  {member{joinsAt: never, holdsAt: never}, patience, true},
		"a member that is removed meanwhile": {member{dropsAt: 5 * s, leavesAt: s}, 0, false},
		"a node without a replica":           {member{joinsAt: never, isEmpty: true}, 0, false},
		"a node of 0.14 without a replica":   {member{joinsAt: never, isOld: true}, 0, false},
		"a silent node that is no member":    {member{joinsAt: never, silent: true}, patience, false},
		"a member that has crashed":          {member{dead: true}, 0, true},
		"a member whose node has shut down":  {member{dead: true, saidFarewell: true}, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &scriptedGroup{members: []member{{}, test.other}, drop: true}
			err := g.take(t.Context())
			isNamed := errors.Is(err, fault.ErrReplicaAway) && strings.Contains(fmt.Sprint(err), memberNode(1).String())
			if isNamed != test.isNamed || (err != nil) != isNamed {
				t.Errorf("%s: got %v", name, err)
			}
			if at := *g.firstDrop.Load(); at < test.firstDrop || at > test.firstDrop+s {
				t.Errorf("%s: the first node dropped its copies after %v, want %v", name, at, test.firstDrop)
			}
		})
	}
}

func TestDropOlderWaitsWhileAnErasureAdvances(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		other member
		takes time.Duration
		want  error
	}{
		"a member":                 {member{erasesUntil: 100 * s, stepsUntil: never}, 100 * s, nil},
		"a node without a replica": {member{erasesUntil: 100 * s, stepsUntil: never, joinsAt: never, isEmpty: true}, 100 * s, nil},
		"a stalled erasure":        {member{erasesUntil: never, stepsUntil: 5 * s}, 5*s + fetchPatience, fault.ErrReplicaAway},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &scriptedGroup{members: []member{{}, test.other}, drop: true}
			err := g.take(t.Context())
			if took := time.Since(g.began); !errors.Is(err, test.want) || took < test.takes || took > test.takes+s {
				t.Errorf("%s: got %v after %v, want %v after %v", name, err, took, test.want, test.takes)
			}
		})
	}
}

func TestDismissalWaitsForAnotherMembershipChange(t *testing.T) {
	for busyUntil, want := range map[time.Duration]error{3 * time.Second: nil, never: fault.ErrReplicaAway} {
		synctest.Test(t, func(t *testing.T) {
			g := &scriptedGroup{members: []member{{}, {dead: true, saidFarewell: true}}, drop: true, busyUntil: busyUntil}
			if err := g.take(t.Context()); !errors.Is(err, want) {
				t.Errorf("with a leader that is busy for %v: got %v, want %v", busyUntil, err, want)
			}
		})
	}
}

func TestOnlyDropOlderDismissesLearners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &scriptedGroup{members: []member{{}, {dead: true, saidFarewell: true}}}
		if err := g.take(t.Context()); !errors.Is(err, fault.ErrReplicaAway) || g.isDismissed.Load() {
			t.Errorf("got %v; dismissed: %t", err, g.isDismissed.Load())
		}
	})
}
