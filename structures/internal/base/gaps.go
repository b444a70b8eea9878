package base

import (
	"errors"
	"slices"
)

// Gaps lists the numbers that a counter has skipped at the beginning of each epoch, in order. They belong to
// lost histories. Its methods take a cursor: the number that a reader needs next. A list is replaced, never
// changed, so a copy can be read without a lock.
type Gaps []Gap

// Gap is the numbers from From up to but excluding To. The cursor From is valid: its reader has seen
// only what both histories share, and continues at To.
type Gap struct{ From, To uint64 }

// Skip returns the gaps of a counter that jumps from its next number to a floor, if that is greater.
func (gs Gaps) Skip(next, floor uint64) Gaps {
	if floor <= next {
		return gs
	}
	return append(slices.Clip(gs), Gap{next, floor})
}

// Resolve returns the first number from a cursor on that is in no gap. lost reports that the cursor's reader
// has seen a part of a lost history.
func (gs Gaps) Resolve(cursor uint64) (next uint64, lost bool) {
	for _, g := range gs {
		if g.From <= cursor && cursor < g.To {
			cursor, lost = g.To, lost || cursor > g.From
		}
	}
	return cursor, lost
}

// Rank returns what a valid cursor would be if the counter had never jumped.
func (gs Gaps) Rank(cursor uint64) uint64 {
	for _, g := range slices.Backward(gs) {
		if cursor >= g.To {
			cursor -= g.To - g.From
		}
	}
	return cursor
}

// Number reverses Rank.
func (gs Gaps) Number(rank uint64) uint64 {
	for _, g := range gs {
		if rank >= g.From {
			rank += g.To - g.From
		}
	}
	return rank
}

// Digest is zero without gaps.
func (gs Gaps) Digest() (d Digest) {
	for _, g := range gs {
		d += Hash("gap", nil, g.From, g.To)
	}
	return d
}

// Encode returns the bounds of all gaps, for a snapshot.
func (gs Gaps) Encode() (bounds []uint64) {
	for _, g := range gs {
		bounds = append(bounds, g.From, g.To)
	}
	return bounds
}

// DecodeGaps reverses Gaps.Encode.
func DecodeGaps(bounds []uint64) (gs Gaps, _ error) {
	if len(bounds)%2 != 0 || !slices.IsSorted(bounds) {
		return nil, errors.New("corrupt list of skipped numbers")
	}
	for g := range slices.Chunk(bounds, 2) {
		gs = gs.Skip(g[0], g[1])
	}
	return gs, nil
}
