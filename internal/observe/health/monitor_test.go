package health

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/transport"
)

func TestConditionsKeepTheirStartAndWaitOutGrace(t *testing.T) {
	t.Parallel()
	var tracker conditionTracker
	began := time.Unix(1000, 0)
	down := Condition{Kind: condition.VoterDown, Severity: condition.Warning, Peer: "a"}
	full := Condition{Kind: condition.DiskFull, Severity: condition.Critical}
	at := func(d time.Duration, found ...Condition) []Condition {
		now := began.Add(d)
		return lasting(tracker.observe(now, func() ([]Condition, bool) { return found, true }), now)
	}
	grace := gracePeriods[condition.VoterDown]
	if got := at(0, down, full); len(got) != 1 || got[0].Kind != condition.DiskFull {
		t.Errorf("at first: %v", got)
	}
	if got := at(grace, down, full); len(got) != 2 || got[0].Kind != condition.DiskFull || !got[1].Since.Equal(began) {
		t.Errorf("after the grace period: %+v", got)
	}
	at(grace + time.Second)
	if got := at(grace+2*time.Second, down); len(got) != 0 {
		t.Errorf("a condition that had cleared gets no new grace period: %v", got)
	}
	if got := tracker.observe(began, func() ([]Condition, bool) { return nil, false }); len(got) != 1 {
		t.Errorf("the last observation is not kept: %v", got)
	}
}

func TestConditionLogReportsChangesOnly(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	log := conditionLog{log: slog.New(slog.NewTextHandler(&out, nil))}
	report := func(conditions ...Condition) string {
		out.Reset()
		log.report(conditions)
		return out.String()
	}
	c := Condition{Kind: condition.VoterDown, Severity: condition.Warning, Peer: "a", Cause: fault.ErrUnderReplicated, Remedy: "restart"}
	if got := report(c); !strings.Contains(got, `level=WARN msg="health condition raised" kind=voter_down severity=warning peer=a cause=under-replicated remedy=restart`) {
		t.Errorf("raised: %s", got)
	}
	if got := report(c); got != "" {
		t.Errorf("unchanged: %s", got)
	}
	c.Severity = condition.Critical
	if got := report(c); strings.Count(got, "\n") != 1 || !strings.Contains(got, "severity=critical") {
		t.Errorf("worse: %s", got)
	}
	if got := report(); !strings.Contains(got, `level=INFO msg="health condition cleared"`) {
		t.Errorf("cleared: %s", got)
	}
	var many []Condition
	for i := range byte(100) {
		many = append(many, Condition{Kind: condition.NoQuorum, Severity: condition.Critical, Structure: id.Structure{1, i}, Cause: fault.ErrNoQuorum})
	}
	if got := report(many...); strings.Count(got, "\n") != maxLoggedPerKind || !strings.Contains(got, "more_of_this_kind=95") {
		t.Errorf("many: %s", got)
	}
}

func TestProberIsBoundedAndReachesEveryPeer(t *testing.T) {
	t.Parallel()
	var live []id.Node
	for i := range byte(20) {
		live = append(live, id.Node{1, i})
	}
	refusing, starting := live[7], live[8]
	var mu sync.Mutex
	dials := 0
	p := prober{connect: func(_ context.Context, peer id.Node) error {
		mu.Lock()
		defer mu.Unlock()
		dials++
		return map[id.Node]error{refusing: transport.ErrBadKey, starting: transport.ErrNotReady}[peer]
	}}
	for range 10 {
		dials = 0
		if p.probe(t.Context(), live); dials > maxSuspectProbes+maxRoutineProbes {
			t.Fatalf("%d probes in one round", dials)
		}
	}
	results := p.last()
	for _, peer := range live {
		if r := results[peer]; r.Reached != (peer != refusing && peer != starting) || (r.Err != nil) != (peer == refusing) {
			t.Errorf("peer %d: %+v", peer[1], r)
		}
	}
	if p.probe(t.Context(), live[:1]); len(p.last()) != 1 {
		t.Errorf("peers that are gone are remembered: %v", p.last())
	}
}
