package removal

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/placement"
)

// The peer sees the node alive, but the deadline cuts its answer off.
func TestRoundAppliesNothingAfterItsCheckWasCutShort(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := runRound(ctx, func(ctx context.Context, req removalRequest) []removalAnswer {
		if req.Apply {
			t.Error("the removal was applied")
		}
		cancel()
		return []removalAnswer{{from: id.Node{1}, Known: true}, {from: id.Node{2}, err: ctx.Err()}}
	}, "gone", true)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
}

func TestRemovalIsCompleteOnlyOnEvidence(t *testing.T) {
	t.Parallel()
	type answers = []removalAnswer
	a, b, c, pod := id.Node{1}, id.Node{2}, id.Node{3}, id.Node{4}
	voters := []id.Node{a, b, c}
	orders, stalled := []id.Structure{{7}}, []stalledReplica{{id.Structure{7}, true}}
	const cutOff, full = "majority of the catalog's voters", "disk is full"
	for name, test := range map[string]struct {
		answers answers
		waits   string // empty: it is complete
	}{
		"a majority":                      {answers{{from: pod}, {from: a, CatalogVoters: voters}, {from: b}}, ""},
		"a pod alone":                     {answers{{from: pod}}, cutOff},
		"a voter alone":                   {answers{{from: a, CatalogVoters: voters}}, cutOff},
		"a pod and one voter":             {answers{{from: pod}, {from: a, CatalogVoters: voters}}, cutOff},
		"voters that fail":                {answers{{from: a, CatalogVoters: voters}, {from: b, err: io.EOF}}, "repeat it"},
		"still listed":                    {answers{{from: a, CatalogVoters: voters, Listed: 1}, {from: b}}, "still list"},
		"a full disk":                     {answers{{from: a, CatalogVoters: voters, Led: orders}, {from: b, Unstored: true, Listed: 1, Leaderless: 1, Stalled: stalled}}, ""},
		"a full disk, and no leader says": {answers{{from: a, CatalogVoters: voters}, {from: b, Listed: 1, Leaderless: 1, Stalled: stalled}}, "have no leader"},
		"a full disk, and more to do":     {answers{{from: a, CatalogVoters: voters, Listed: 1}, {from: b, Unstored: true}}, full},
		"only full disks":                 {answers{{from: a, CatalogVoters: voters, Unstored: true}, {from: b, Unstored: true}}, full},
		"no quorum":                       {answers{{from: a, CatalogVoters: voters, Listed: 1, Leaderless: 1}}, "have no leader"},
	} {
		test.answers[0].Known = true
		left, err := sumRemoval("gone", test.answers)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := unfinished(left); (got == nil) != (test.waits == "") || got != nil && !strings.Contains(got.Error(), test.waits) {
			t.Errorf("%s: got %v, want %q", name, got, test.waits)
		}
	}
}

func TestRoundAppliesOnlyWhatAllNodesAllow(t *testing.T) {
	t.Parallel()
	type answers = []removalAnswer
	for name, c := range map[string]struct {
		answers        answers
		apply, applied bool
		err            error
	}{
		"down":                 {answers: answers{{}, {Known: true}, {}}, apply: true, applied: true},
		"only a question":      {answers: answers{{Known: true}}},
		"a peer sees it alive": {answers: answers{{Known: true}, {Alive: true}}, apply: true, err: ErrNodeAlive},
		"nobody knows it":      {answers: answers{{}, {}}, apply: true, err: ErrUnknownNode},
		"this node fails":      {answers: answers{{err: io.EOF}, {Known: true}}, apply: true, err: io.EOF},
	} {
		applied := false
		_, err := runRound(t.Context(), func(_ context.Context, req removalRequest) []removalAnswer {
			applied = applied || req.Apply
			return c.answers
		}, "gone", c.apply)
		if applied != c.applied || !errors.Is(err, c.err) {
			t.Errorf("%s: applied %t with %v, want %t with %v", name, applied, err, c.applied, c.err)
		}
	}
}

func TestAwaitEndsOnlyWhenNothingIsLeft(t *testing.T) {
	t.Parallel()
	type round struct {
		listed int
		err    error
	}
	for name, c := range map[string]struct {
		rounds []round // the last one repeats
		want   error
	}{
		"the third round":   {[]round{{listed: 2}, {listed: 1}, {}}, nil},
		"a refusal":         {[]round{{err: ErrNodeAlive}}, ErrNodeAlive},
		"the node returns":  {[]round{{listed: 1}, {err: ErrNodeAlive}}, ErrNodeAlive},
		"it stays a member": {[]round{{listed: 1}}, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute+time.Millisecond)
			defer cancel()
			asked := 0
			err := Await(ctx, func() (nodestatus.Removal, error) {
				r := c.rounds[min(asked, len(c.rounds)-1)]
				asked++
				return nodestatus.Removal{Listed: r.listed}, r.err
			})
			if !errors.Is(err, c.want) || asked < len(c.rounds) {
				t.Errorf("%s: got %v after %d rounds, want %v", name, err, asked, c.want)
			}
		})
	}
}

func TestRemainingVoters(t *testing.T) {
	t.Parallel()
	voters := []id.Node{{1}, {2}, {3}}
	survivors := []placement.Node{{ID: id.Node{1}, DataCenter: "oslo"}, {ID: id.Node{2}, DataCenter: "oslo"}}
	for name, c := range map[string]struct {
		gone  []id.Node
		spare string // its data center
		want  int
	}{
		"a spare node":           {voters[2:], "oslo", 3},
		"a spare node elsewhere": {voters[2:], "rome", 1},
		"no quorum":              {voters[1:], "oslo", 0},
	} {
		live := append(slices.Clone(survivors), placement.Node{ID: id.Node{4}, DataCenter: c.spare})
		isGone := func(n id.Node) bool { return slices.Contains(c.gone, n) }
		if got := remainingVoters(voters, isGone, live, placement.Options{PinnedDataCenters: []string{"oslo"}}); got != c.want {
			t.Errorf("%s: %d voters, want %d", name, got, c.want)
		}
	}
}

func TestFewestIgnoresNodesWithoutACount(t *testing.T) {
	t.Parallel()
	left, err := sumRemoval("gone", []removalAnswer{{Known: true}, {FewestVoters: 3}, {FewestVoters: 5}, {}})
	if left.FewestVoters != 3 || err != nil {
		t.Errorf("got %d voters and %v, want 3", left.FewestVoters, err)
	}
}

func TestRemovalDoesNotOutwaitAWaitingSite(t *testing.T) {
	t.Parallel()
	left, err := sumRemoval("n", []removalAnswer{{Known: true, Listed: 1, Leaderless: 1}, {Waits: true}})
	if err == nil {
		err = Await(t.Context(), func() (nodestatus.Removal, error) { return left, nil })
	}
	if !errors.Is(err, fault.ErrNoQuorum) || !strings.Contains(err.Error(), "copycat resume") {
		t.Errorf("the removal returns %v", err)
	}
}

func TestRemovalInAWaitingSiteFailsOnlyWithoutALeader(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		waits      bool
		leaderless int
		want       error
		says       string
	}{
		"it waits":           {true, 1, fault.ErrNoQuorum, "copycat resume"},
		"its groups are led": {true, 0, context.DeadlineExceeded, "still list"},
		"it does not wait":   {false, 1, context.DeadlineExceeded, "have no leader"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			err := Await(ctx, func() (nodestatus.Removal, error) {
				return sumRemoval("gone", []removalAnswer{{Known: true, Listed: 1, Leaderless: c.leaderless, Waits: c.waits}, {}})
			})
			if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}
