package archive

import (
	"errors"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
)

// instant is a time of the cluster's clock, in Unix milliseconds.
type instant int64

const (
	// never is the time up to which a structure is complete if nothing is known of it.
	never instant = 1
	// latest is after every round.
	latest instant = math.MaxInt64 / 2

	// partSize is the size of each part of a base but the last.
	partSize = 4 << 20
	// maxBase bounds a structure's export.
	maxBase = 1 << 40
	// maxGaps bounds the gaps in a checkpoint. Beyond it the oldest are joined.
	maxGaps = 4096
)

func instantOf(t time.Time) instant { return instant(t.UnixMilli()) }

func span(d time.Duration) instant { return instant(d.Milliseconds()) }

func (i instant) duration() time.Duration { return time.Duration(i) * time.Millisecond }

// time returns the zero time for zero and never.
func (i instant) time() time.Time {
	if i <= never {
		return time.Time{}
	}
	return time.UnixMilli(int64(i)).UTC()
}

// stamp places a round in its timeline. The round holds everything that was acknowledged before Began, and
// nothing that was proposed after Ended. It answers for the times from Ended until Slack after Began.
type stamp struct {
	Seq                 uint64
	Began, Ended, Slack instant
	// Written counts the bytes that the timeline's writers have stored before this round.
	Written int64
	// FinalLevel is the feature level up to which the cluster's upgrade is final.
	FinalLevel uint32 `json:",omitempty"`
}

// round is the object that one poll of the cluster yields.
type round struct {
	stamp
	Previous uint64 // the checksum of the round before
	// Quiet is the last poll that found nothing changed since the round before, or else that round's Began.
	Quiet instant
	// Final says that the writer has stopped in order after this round.
	Final bool `json:",omitempty"`
	// Sealed says that this empty round ends the timeline, because the clock has stepped back. It has no Previous.
	Sealed bool `json:",omitempty"`
	// Jumped says that the clock has stepped forward since the round before.
	Jumped  bool           `json:",omitempty"`
	Changes []structure    `json:",omitempty"`
	Deleted []id.Structure `json:",omitempty"`

	sum uint64
}

// state is the sum of all rounds up to one. A checkpoint stores it.
type state struct {
	stamp
	Sum        uint64 // the checksum of that round
	Structures map[id.Structure]*structure
	Gaps       []gap `json:",omitempty"`
	// Retired says until when the keys were needed that some structure no longer needs.
	Retired map[copycat.KeyID]instant `json:",omitempty"`
	// Uploads are the bases that were being written, and that a later round may refer to.
	Uploads []string `json:",omitempty"`
	// Keep is the length of the window. Zero means that ed47a612 has written the checkpoint.
	Keep    instant  `json:",omitempty"`
	Descent *descent `json:",omitempty"`
	// Start is the timeline's first moment, which retention may have deleted. ed47a612 does not record it.
	Start instant `json:",omitempty"`

	inline int  // bytes of entries that only rounds hold
	sealed bool // that round is a seal
}

// structure says where one structure's export is. In a round, Base is set only if it is new, and Log has
// only the new entries.
type structure struct {
	ID    id.Structure
	Birth uint64
	Name  string `json:",omitempty"`
	Kind  string `json:",omitempty"`
	// Stale, unless it is zero, says that the structure is complete only up to that time.
	Stale instant `json:",omitempty"`
	Base  *base   `json:",omitempty"`
	// Continues says that a new base is of the same history, so the entries after it remain valid.
	Continues bool     `json:",omitempty"`
	Log       []extent `json:",omitempty"`
	Head      head     `json:",omitzero"`
	// Keys are those that a restore needs.
	Keys []copycat.KeyID `json:",omitempty"`
}

// head describes a structure after its last archived entry.
type head struct {
	Index, Commits uint64
	Options        []byte
	Bytes          int64 // of a fresh export, approximately
	OldKeys        bool  `json:",omitempty"` // a fresh export could need more than one key
	fingerprint
}

// base is an export, stored in parts.
type base struct {
	Name            string
	Recovery        uint32 `json:",omitempty"`
	Index           uint64 // of its last entry
	Bytes, Snapshot int64  // the snapshot is the end of the export
	Stored          int64  // after compression
	Time            instant
}

func (b *base) part(i int64) string { return b.Name + "-" + strconv.FormatInt(i, 10) }

// extent is a run of entries in a data object, or in the round itself if Object is empty.
type extent struct {
	Object       string `json:",omitempty"`
	Offset, Size int
	First, Last  uint64

	entries []byte // if Object is empty
}

// gap is a time that cannot be restored, from From up to but excluding To.
type gap struct {
	From, To instant
	Partial  bool `json:",omitempty"` // only some structures cannot
	Step     bool `json:",omitempty"` // the clock has skipped it
}

func (g gap) isContinuedBy(next gap) bool {
	return g.To == next.From && g.Partial == next.Partial && g.Step == next.Step
}

// check validates what a reader computes with, and attaches a round's own entries.
func (s *structure) check(entries []byte) error {
	if s == nil || s.ID.IsZero() {
		return errors.New("a structure has no ID")
	}
	if b := s.Base; b != nil && (b.Snapshot < 0 || b.Bytes <= b.Snapshot || b.Bytes > maxBase) {
		return errors.New("a base has an invalid size")
	}
	for i, e := range s.Log {
		limit := maxContent
		if e.Object == "" {
			limit = len(entries)
		}
		if e.Offset < 0 || e.Size <= 0 || e.Offset > limit-e.Size || e.First > e.Last {
			return errors.New("entries have an invalid position")
		}
		if e.Object == "" {
			s.Log[i].entries = entries[e.Offset:][:e.Size]
		}
	}
	return nil
}

// objects yields the data objects that the structure needs, some of them repeatedly.
func (s *structure) objects() iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := int64(0); s.Base != nil && i*partSize < s.Base.Bytes; i++ {
			if !yield(s.Base.part(i)) {
				return
			}
		}
		for _, e := range s.Log {
			if e.Object != "" && !yield(e.Object) {
				return
			}
		}
	}
}

func (s *structure) logBytes() (n int64) {
	for _, e := range s.Log {
		n += int64(e.Size)
	}
	return n
}

func (s *structure) public(through instant) Structure {
	if s.Base == nil {
		through = 0
	} else if s.Stale != 0 {
		through = s.Stale
	}
	return Structure{ID: s.ID, Name: s.Name, Kind: s.Kind, Archived: through.time()}
}

// sorted returns the structures in the order of their IDs.
func (s *state) sorted() []*structure {
	return slices.SortedFunc(maps.Values(s.Structures), func(a, b *structure) int { return a.ID.CompareTo(&b.ID) })
}

// objects returns the data objects that the state needs.
func (s *state) objects() map[string]bool {
	needed := map[string]bool{}
	for _, one := range s.Structures {
		for name := range one.objects() {
			needed[name] = true
		}
	}
	return needed
}

// apply advances the state by the next round.
func (s *state) apply(r *round) {
	if s.Seq != 0 {
		s.Gaps = s.withGaps(r.Quiet, r.Ended, r.Jumped)
	}
	for _, deleted := range r.Deleted {
		s.retire(s.Structures[deleted], r.Ended)
		delete(s.Structures, deleted)
	}
	for _, c := range r.Changes {
		old := s.Structures[c.ID]
		if old == nil || old.Birth != c.Birth || c.Base != nil {
			s.retire(old, r.Ended)
		}
		for _, e := range c.Log {
			s.inline += len(e.entries)
		}
		s.Structures[c.ID] = merge(old, c)
	}
	s.stamp, s.Sum, s.Uploads = r.stamp, r.sum, nil
	s.sealed = r.Sealed
}

// merge returns a structure after a round's change. It may reuse the log of old, which may be nil.
func merge(old *structure, c structure) *structure {
	if old == nil || old.Birth != c.Birth {
		return &c
	}
	if c.Base == nil {
		c.Base, c.Log = old.Base, append(old.Log, c.Log...)
	} else if c.Continues {
		c.Log = append(slices.DeleteFunc(old.Log, func(e extent) bool { return e.Last <= c.Base.Index }), c.Log...)
	}
	c.Continues = false
	return &c
}

func (s *state) retire(old *structure, until instant) {
	if old == nil {
		return
	}
	for _, key := range old.Keys {
		if s.Retired == nil {
			s.Retired = map[copycat.KeyID]instant{}
		}
		s.Retired[key] = until
	}
}

// complete returns the time up to which all structures are complete, if the others are up to through.
func (s *state) complete(through instant) instant {
	for _, one := range s.Structures {
		if one.Stale != 0 {
			through = min(through, one.Stale)
		}
	}
	return through
}

// withGaps adds the gaps between this state's round and a later time. It may reuse s.Gaps.
func (s *state) withGaps(quiet, until instant, jumped bool) []gap {
	through := max(s.Began, quiet)
	total := min(max(through+s.Slack+1, s.Ended), until)
	partial := min(max(s.complete(through)+s.Slack+1, s.Ended), until)
	gaps := s.Gaps
	for _, g := range []gap{{From: partial, To: total, Partial: true}, {From: total, To: until, Step: jumped}} {
		switch last := len(gaps) - 1; {
		case g.From >= g.To:
		case last >= 0 && gaps[last].isContinuedBy(g):
			gaps[last].To = g.To
		default:
			gaps = append(gaps, g)
		}
	}
	if len(gaps) > maxGaps {
		gaps[1].From, gaps[1].Partial = gaps[0].From, false
		gaps = gaps[1:]
	}
	return gaps
}

// coverage divides the time from first to the state's round into ranges and gaps. With partial, the gaps of
// single structures count as covered.
func (s *state) coverage(first instant, partial bool) (ranges []Range, gaps []Gap) {
	closed := *s
	closed.Gaps = slices.Clone(s.Gaps)
	for _, g := range closed.withGaps(0, s.Ended+1, false) {
		if g.To <= first || g.Partial && partial {
			continue
		}
		if g.From > first {
			ranges = append(ranges, Range{first.time(), (g.From - 1).time()})
		}
		gaps = append(gaps, Gap{Range{max(g.From, first).time(), (g.To - 1).time()}, g.Partial})
		first = g.To
	}
	if first <= s.Ended {
		ranges = append(ranges, Range{first.time(), s.Ended.time()})
	}
	return ranges, gaps
}

// nearest returns the last moment in ranges that is not after from, and the first that is not before to.
func nearest(ranges []Range, from, to instant) (before, after time.Time) {
	lower, upper := instant(0), latest
	for _, r := range ranges {
		if instantOf(r.From) <= from {
			lower = max(lower, min(instantOf(r.To), from))
		}
		if instantOf(r.To) >= to {
			upper = min(upper, max(instantOf(r.From), to))
		}
	}
	if upper == latest {
		upper = 0
	}
	return lower.time(), upper.time()
}
