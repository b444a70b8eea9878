package replica

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

// maxOutlinesAtOnce bounds the outlines in one Ready, and so the time of a step.
const maxOutlinesAtOnce = 256

// replay spares the apply cursor from reading the large batches that the log store has just verified at its start.
// Raft gets their outlines as committed entries, and never for an append. Owned by the step. Nil has no outlines.
type replay struct {
	outlines []wal.Outline // those that are not applied yet
	expanded []byte
}

// newReplay returns the replay of the entries after applied.
func newReplay(outlines []wal.Outline, applied uint64) *replay {
	return (&replay{outlines: outlines}).after(applied)
}

// after drops the outlines up to an index, and returns nil if none is left.
func (r *replay) after(applied uint64) *replay {
	if r == nil {
		return nil
	}
	next, _ := r.find(applied + 1)
	if r.outlines = r.outlines[next:]; len(r.outlines) == 0 {
		return nil
	}
	return r
}

func (r *replay) find(index uint64) (at int, found bool) {
	return slices.BinarySearchFunc(r.outlines, index, func(o wal.Outline, index uint64) int { return cmp.Compare(o.Index, index) })
}

// entries returns consecutive outlines from lo on and below hi, or none.
func (r *replay) entries(lo, hi uint64) (entries []*raftpb.Entry) {
	if r == nil {
		return nil
	}
	first, _ := r.find(lo)
	for i, o := range r.outlines[first:] {
		if o.Index != lo+uint64(i) || o.Index >= hi || i == maxOutlinesAtOnce {
			break
		}
		entries = append(entries, &raftpb.Entry{Index: new(o.Index), Term: new(o.Term), Type: raftpb.EntryNormal.Enum(), Data: o.Data})
	}
	return entries
}

// expand returns an entry as the state needs it. The result is valid until the next call.
func (r *replay) expand(e *raftpb.Entry) *raftpb.Entry {
	if r == nil {
		return e
	}
	at, found := r.find(e.GetIndex())
	if !found {
		return e
	}
	r.expanded = grouplog.ExpandOutline(r.expanded, r.outlines[at].Data)
	return &raftpb.Entry{Index: e.Index, Term: e.Term, Type: e.Type, Data: r.expanded}
}
