package wal

import (
	"errors"
	"fmt"
	"slices"
)

// ErrOtherLog says that a directory holds another log than the one expected.
var ErrOtherLog = errors.New("wal: directory holds another log")

// Position is how far a log has been written. A log cannot tell by itself that its newest part is
// gone, or that it was swapped for another. Its owner can: it stores a Position elsewhere and passes
// it to OpenExpecting.
type Position struct {
	Identity uint64 // of the log; 0: not known
	Segment  uint64 // number of the newest segment; 0: none yet
	Batch    uint64 // number of the newest batch with updates that this process wrote; 0: none
}

// Position returns how far the log is durable. It also works after Close.
func (l *Log) Position() Position {
	return Position{Identity: l.identity, Segment: l.writer.newestSegment.Load(), Batch: l.writer.newestBatch.Load()}
}

// Expectation is what the caller of OpenExpecting knows about the log from elsewhere.
type Expectation struct {
	// Position is one that the log has reached. A log that ends before it has lost its tail.
	Position Position
	// HighestGroup is the highest group number in use outside the log. NewGroup stays above it.
	HighestGroup uint64
	// Accept, if not nil, is called after the log was read and before any file is changed. An
	// error from it fails OpenExpecting.
	Accept func(Findings) error
}

// Findings is what recovery found, before any of it is made permanent.
type Findings struct {
	Groups []GroupState // the intact ones
	// Missing is not nil if a segment is missing or cut short, and groups are lost or quarantined
	// because of it. Losses that an earlier Open accepted do not count.
	Missing *DamageError
	// Quarantined counts the groups that become suspects if this recovery is accepted.
	Quarantined int
	// ColdMissing says that entries were moved to the cold store, and there is no store.
	ColdMissing bool
	// UnknownGroup says that the log has never given out Expectation.HighestGroup.
	UnknownGroup bool
}

// loseFile is lose for a segment that is missing or cut short, as opposed to corrupt.
func (r *recovery) loseFile(d *DamageError) {
	r.lose(d)
	r.missing = d
}

// checkEnd notes a loss if the log ends before a position that it has reached.
func (r *recovery) checkEnd(numbers []uint64) {
	reached := r.expected.Position
	switch n := len(numbers); {
	case r.epoch > r.tableEpoch && r.missing != nil: // already noticed, with a more exact place
	case reached.Segment > 0 && (n == 0 || numbers[n-1] < reached.Segment):
		r.loseFile(&DamageError{File: segmentName(reached.Segment), Offset: -1, Reason: "segment is missing"})
	case r.epoch == r.tableEpoch && r.seq < reached.Batch && n > 0:
		r.loseFile(&DamageError{File: segmentName(numbers[n-1]), Offset: -1, Reason: fmt.Sprintf("the log ends at batch %d, and had reached batch %d", r.seq, reached.Batch)})
	}
}

// findings sums up a recovery that has run.
func (r *recovery) findings() Findings {
	l := r.l
	f := Findings{Groups: l.Groups(), UnknownGroup: r.unknownGroup}
	for number := range l.index.suspects {
		if !r.quarantined[number] {
			f.Quarantined++
		}
	}
	switch {
	case r.missing != nil && (f.Quarantined > 0 || r.epoch > r.tableEpoch):
		f.Missing = r.missing
	case f.Quarantined > 0 && len(r.damages) == 0 && l.index.order[0].number > 1:
		// Only the groups that needed it show that one old segment too many is gone.
		f.Missing = &DamageError{File: segmentName(l.index.order[0].number - 1), Offset: -1, Reason: "segment is missing"}
	}
	f.ColdMissing = l.isColdMissing()
	return f
}

// isColdMissing is false if the file system cannot tell: opening the store reports that fault.
func (l *Log) isColdMissing() bool {
	if l.opts.Cold != nil || len(l.index.liveColdRanges()) == 0 {
		return false
	}
	there, err := HasCold(l.fs, l.dir)
	return err == nil && !there
}

// liveColdRanges lists what intact groups have in the cold store.
func (x *index) liveColdRanges() []ColdRangeInfo {
	ranges := x.coldRanges()
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.DeleteFunc(ranges, func(c ColdRangeInfo) bool { return x.suspects[c.Group] != nil })
}

// lossStep is added to the next group number by every recovery that may have missed a group.
const lossStep = 1 << 32

// MayHaveLost reports whether a group that the log does not know may be unknown because part of the
// log was lost, at this start or an earlier one. If not, the group was removed or never written.
func (l *Log) MayHaveLost(group uint64) bool {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	return group/lossStep != l.index.next/lossStep
}
