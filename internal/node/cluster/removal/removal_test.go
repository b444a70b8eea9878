package removal

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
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

func TestRepeatedCallSparesTheReplacement(t *testing.T) {
	t.Parallel()
	former, replacement := id.Node{1}, id.Node{2}
	rounds := 0
	round := func() (nodestatus.Removal, error) { rounds++; return nodestatus.Removal{}, nil }
	err := removeTarget(t.Context(), "cid", nodestatus.RemovalTarget{Node: replacement, Replaces: former}, round)
	if !errors.Is(err, names.ErrAmbiguous) || rounds != 0 {
		t.Errorf("by its name: got %v after %d rounds, want a refusal", err, rounds)
	}
	if err := removeTarget(t.Context(), replacement.String(), nodestatus.RemovalTarget{Node: replacement}, round); err != nil || rounds != 1 {
		t.Errorf("by its ID: got %v after %d rounds", err, rounds)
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
		"a pod and one voter":             {answers{{from: pod}, {from: a, CatalogVoters: voters, holdsCatalog: true}}, cutOff},
		"an earlier release":              {answers{{from: pod}, {from: a, holdsCatalog: true}}, ""},
		"an earlier release's pod":        {answers{{from: pod}, {from: a}}, cutOff},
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
