package health

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

// gracePeriods say how long a state must last to be reported, for the kinds that also
// occur briefly in normal operation. All other kinds are reported at once.
var gracePeriods = map[condition.Kind]time.Duration{
	condition.PeerUnreachable:    5 * time.Second,
	condition.Isolated:           5 * time.Second,
	condition.LogStalled:         3 * time.Second,
	condition.DiskSlow:           5 * time.Second,
	condition.LinkDegraded:       5 * time.Second,
	condition.NoCatalog:          10 * time.Second,
	condition.NoReplica:          3 * time.Second,
	condition.DatabaseFailed:     5 * time.Second,
	condition.SnapshotNotFetched: 10 * time.Second,
	condition.LogNotCompacted:    10 * time.Second,
	condition.GrowthBlocked:      30 * time.Second,
	condition.UnknownDataCenter:  5 * time.Second,
	condition.PartlyAltered:      5 * time.Second,
	condition.SiteDependency:     3 * time.Second,
	condition.ReadDelayTooShort:  2 * time.Second,
	condition.PromotionPending:   10 * time.Second,
	condition.AwaitingOtherSite:  4 * time.Second,
	condition.VoterDown:          10 * time.Second,

	condition.ArchiveLagging: 5 * time.Second,
	condition.ArchiveFailed:  5 * time.Second,

	condition.CredentialsRejected: 3 * time.Second,
	condition.RotationBlocked:     2 * time.Second,
}

// conditionKey identifies a condition from one observation to the next.
type conditionKey struct {
	kind      condition.Kind
	structure id.Structure
	peer      string
}

func (c Condition) key() conditionKey { return conditionKey{c.Kind, c.Structure, c.Peer} }

// conditionTracker remembers since when each condition has lasted.
type conditionTracker struct {
	mu   sync.Mutex
	last []Condition

	own atomic.Pointer[map[conditionKey]time.Time] // Since of those in last that name no structure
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
	own := make(map[conditionKey]time.Time)
	for i, c := range found {
		if found[i].Since = cmp.Or(since[c.key()], now); c.Structure.IsZero() {
			own[c.key()] = found[i].Since
		}
	}
	t.own.Store(&own)
	slices.SortStableFunc(found, func(a, b Condition) int {
		return cmp.Or(
			cmp.Compare(a.Severity, b.Severity), // "critical" sorts before "warning"
			a.Kind.Rank()-b.Kind.Rank(),
			slices.Compare(a.Structure[:], b.Structure[:]), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Peer, b.Peer),
		)
	})
	t.last = found
	return slices.Clone(found)
}

// dateOwn sets Since in conditions that name no structure, as the next observation would.
func (t *conditionTracker) dateOwn(found []Condition, now time.Time) {
	var since map[conditionKey]time.Time
	if own := t.own.Load(); own != nil {
		since = *own
	}
	for i, c := range found {
		found[i].Since = cmp.Or(since[c.key()], now)
	}
}

// lasting drops the conditions that are still within their grace periods. A lost quorum does not appear without its cause.
func lasting(observed []Condition, now time.Time) []Condition {
	noQuorum := slices.ContainsFunc(observed, func(c Condition) bool { return c.Kind == condition.NoQuorum })
	return slices.DeleteFunc(observed, func(c Condition) bool {
		explainsNoQuorum := noQuorum && (c.Kind == condition.VoterDown || c.Kind == condition.CredentialsRejected)
		needsAnEdit := errors.Is(c.Cause, fault.ErrPartialSnapshot)
		return max(now.Sub(c.Since), 0) < gracePeriods[c.Kind] && !explainsNoQuorum && !needsAnEdit
	})
}

// Critical drops the warnings.
func Critical(conditions []Condition) []Condition {
	return slices.DeleteFunc(conditions, func(c Condition) bool { return c.Severity != condition.Critical })
}

// maxLoggedPerKind bounds the log lines about one kind in one report: a partition raises the
// same condition for thousands of structures.
const maxLoggedPerKind = 5

// conditionLog writes one line when a condition is raised or changes its severity, and one when
// it clears. One goroutine owns it.
type conditionLog struct {
	log    *slog.Logger
	logged []Condition
}

// report logs how the current conditions differ from those of the last report.
func (l *conditionLog) report(current []Condition) {
	before, now := severities(l.logged), severities(current)
	raised := slices.DeleteFunc(slices.Clone(current), func(c Condition) bool { return before[c.key()] == c.Severity })
	cleared := slices.DeleteFunc(l.logged, func(c Condition) bool { return now[c.key()] != "" })
	l.logged = slices.Clone(current)
	l.write("health condition raised", raised, slog.LevelWarn) // not Error: the cause is often another node
	l.write("health condition cleared", cleared, slog.LevelInfo)
}

func (l *conditionLog) write(message string, conditions []Condition, level slog.Level) {
	total, written := make(map[condition.Kind]int), make(map[condition.Kind]int)
	for _, c := range conditions {
		total[c.Kind]++
	}
	for _, c := range conditions {
		if written[c.Kind]++; written[c.Kind] > maxLoggedPerKind {
			continue
		}
		attrs := []slog.Attr{slog.String("kind", string(c.Kind)), slog.String("severity", string(c.Severity))}
		if !c.Structure.IsZero() {
			attrs = append(attrs, slog.String("structure", c.Structure.String()))
		}
		if c.Peer != "" {
			attrs = append(attrs, slog.String("peer", c.Peer))
		}
		attrs = append(attrs, slog.Any("cause", c.Cause), slog.String("remedy", c.Remedy))
		if more := total[c.Kind] - maxLoggedPerKind; more > 0 && written[c.Kind] == maxLoggedPerKind {
			attrs = append(attrs, slog.Int("more_of_this_kind", more))
		}
		l.log.LogAttrs(context.Background(), level, message, attrs...)
	}
}

func severities(conditions []Condition) map[conditionKey]condition.Severity {
	all := make(map[conditionKey]condition.Severity, len(conditions))
	for _, c := range conditions {
		all[c.key()] = c.Severity
	}
	return all
}
