package archive

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

var (
	// ErrEmpty reports a store that holds no archive.
	ErrEmpty = errors.New("the store holds no archive")
	// ErrUnconditional reports a store that has created the same name twice. Two writers could corrupt an archive there.
	ErrUnconditional = errors.New("the store ignores conditional writes: it has replaced an existing object")
)

// NotCoveredError reports a time that the archive cannot restore.
type NotCoveredError struct {
	Time time.Time
	// Before and After are the nearest moments that it can restore, or zero if there is none.
	Before, After time.Time
	// Stale, unless it is empty, lists the structures that are the reason. The error then matches
	// [copycat.ErrBackupIncomplete], and [Point.AllowIncomplete] avoids it.
	Stale []Structure
}

// Error names the nearest moments.
func (e *NotCoveredError) Error() string {
	text := "the archive does not cover " + e.Time.UTC().Format(timeFormat)
	if len(e.Stale) > 0 {
		text += " for " + e.Stale[0].title()
	}
	if len(e.Stale) > 1 {
		text += fmt.Sprintf(" and %d more", len(e.Stale)-1)
	}
	return text + nearestText(e.Before, e.After)
}

// Is matches [copycat.ErrBackupIncomplete] if only some structures are not covered.
func (e *NotCoveredError) Is(target error) bool {
	return len(e.Stale) > 0 && target == copycat.ErrBackupIncomplete
}

// DamageError reports an object that is missing or corrupt. It matches [copycat.ErrBackupCorrupt].
type DamageError struct {
	Object string
	// Before and After are the nearest moments that do not need the object, or zero if there is none.
	Before, After time.Time
	// Err matches [io/fs.ErrNotExist] if the object is missing.
	Err error
}

// Error names the object and the nearest moments.
func (e *DamageError) Error() string {
	return fmt.Sprintf("archive object %q: %v%s", e.Object, e.Err, nearestText(e.Before, e.After))
}

// Unwrap returns Err and [copycat.ErrBackupCorrupt].
func (e *DamageError) Unwrap() []error { return []error{e.Err, copycat.ErrBackupCorrupt} }

func corrupt(object, format string, args ...any) *DamageError {
	return &DamageError{Object: object, Err: fmt.Errorf("it is corrupt: "+format, args...)}
}

// AmbiguousError reports that a time could mean several timelines, and that the archive does not prove which one has
// replaced the others. [Point.Timeline] must name one.
type AmbiguousError struct {
	Timelines []string
	// Candidates describe the Timelines, in the same order.
	Candidates []Candidate
}

// Candidate describes a timeline, so that a person can recognize it.
type Candidate struct {
	Timeline string
	// Range reaches from its first moment to its last, and may have gaps.
	Range
	// Origin is as in [Timeline].
	Origin string
	// Structures counts those of its latest moment.
	Structures int
}

// Error lists the timelines.
func (e *AmbiguousError) Error() string {
	choices := slices.Clone(e.Timelines)
	for i, c := range e.Candidates[:min(len(e.Candidates), len(choices))] {
		choices[i] += fmt.Sprintf(" (%s; %s to %s; structures: %d)", c.Origin, c.From.Format(time.RFC3339), c.To.Format(time.RFC3339), c.Structures)
	}
	return "several timelines could be meant, so name one of " + strings.Join(choices, ", ")
}

const timeFormat = "2006-01-02T15:04:05.999Z07:00"

func nearestText(before, after time.Time) string {
	var moments []string
	for _, t := range []time.Time{before, after} {
		if !t.IsZero() {
			moments = append(moments, t.UTC().Format(timeFormat))
		}
	}
	switch len(moments) {
	case 0:
		return "; no other moment can be restored"
	case 1:
		return "; the nearest moment that can be restored is " + moments[0]
	}
	return "; the nearest moments that can be restored are " + strings.Join(moments, " and ")
}

func (s Structure) title() string {
	if s.Name != "" {
		return "structure " + usertext.Quote(s.Name)
	}
	return "structure " + s.ID.String()
}
