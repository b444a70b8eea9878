package copycat

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// gracePeriods say how long a state must last to be reported, for the kinds that also
// occur briefly in normal operation. All other kinds are reported at once.
var gracePeriods = map[ConditionKind]time.Duration{
	ConditionPeerUnreachable:    5 * time.Second,
	ConditionIsolated:           5 * time.Second,
	ConditionLogStalled:         3 * time.Second,
	ConditionNoCatalog:          10 * time.Second,
	ConditionNoReplica:          3 * time.Second,
	ConditionSnapshotNotFetched: 10 * time.Second,
	ConditionGrowthBlocked:      30 * time.Second,
	ConditionUnknownDataCenter:  5 * time.Second,
	ConditionVoterDown:          10 * time.Second,
}

// conditionKey identifies a condition from one observation to the next.
type conditionKey struct {
	kind      ConditionKind
	structure ID
	peer      string
}

func (c Condition) key() conditionKey { return conditionKey{c.Kind, c.Structure, c.Peer} }

// conditionTracker remembers since when each condition has lasted.
type conditionTracker struct {
	mu   sync.Mutex
	last []Condition
}

// observe returns what collect finds, with Since set and critical conditions first. The result
// belongs to the caller. If collect has nothing to say, the last observation stands.
func (t *conditionTracker) observe(now time.Time, collect func() (found []Condition, ok bool)) []Condition {
	t.mu.Lock()
	defer t.mu.Unlock() // held over collect, so that an older observation cannot replace a newer one
	found, ok := collect()
	if !ok {
		return slices.Clone(t.last)
	}
	since := make(map[conditionKey]time.Time, len(t.last))
	for _, c := range t.last {
		since[c.key()] = c.Since
	}
	for i, c := range found {
		found[i].Since = cmp.Or(since[c.key()], now)
	}
	slices.SortStableFunc(found, func(a, b Condition) int {
		return cmp.Or(
			cmp.Compare(a.Severity, b.Severity), // "critical" sorts before "warning"
			slices.Compare(a.Structure[:], b.Structure[:]), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Peer, b.Peer),
		)
	})
	t.last = found
	return slices.Clone(found)
}

// lasting drops the conditions that are still within their grace periods.
func lasting(observed []Condition, now time.Time) []Condition {
	return slices.DeleteFunc(observed, func(c Condition) bool { return max(now.Sub(c.Since), 0) < gracePeriods[c.Kind] })
}

// critical drops the warnings.
func critical(conditions []Condition) []Condition {
	return slices.DeleteFunc(conditions, func(c Condition) bool { return c.Severity != SeverityCritical })
}
