package copycat

import (
	"context"
	"log/slog"
	"slices"
)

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
	total, written := make(map[ConditionKind]int), make(map[ConditionKind]int)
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

func severities(conditions []Condition) map[conditionKey]Severity {
	all := make(map[conditionKey]Severity, len(conditions))
	for _, c := range conditions {
		all[c.key()] = c.Severity
	}
	return all
}
