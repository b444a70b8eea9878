package largebuf

import (
	"hash/crc32"
	"slices"
	"sort"
)

// Gaps lists the places of a write buffer whose bytes have not been copied there. The write buffer has its full length,
// so that offsets and sizes are those of the result. It must only grow until Reset, and the gaps' bytes must not change.
//
// A nil Gaps has none, and its Append copies.
type Gaps struct{ list []gap }

type gap struct {
	at    int
	bytes []byte
	sum   uint32 // of bytes
}

func (g *gap) end() int { return g.at + len(g.bytes) }

// Append appends a part to buf, or leaves a gap for a large one. The buffers may spare it the part's checksum.
func (g *Gaps) Append(buf, part []byte, buffers Set) []byte {
	if g == nil || len(part) < MinBytes {
		return append(buf, part...)
	}
	g.list = append(g.list, gap{at: len(buf), bytes: part, sum: buffers.Find(part).Checksum(0, part)})
	return slices.Grow(buf, len(part))[:len(buf)+len(part)]
}

// IsEmpty reports whether the write buffer has all its bytes.
func (g *Gaps) IsEmpty() bool { return g == nil || len(g.list) == 0 }

// overlapping returns the gaps that have bytes between from and to.
func (g *Gaps) overlapping(from, to int) []gap {
	if g.IsEmpty() {
		return nil
	}
	first := sort.Search(len(g.list), func(i int) bool { return g.list[i].end() > from })
	end := sort.Search(len(g.list), func(i int) bool { return g.list[i].at >= to })
	return g.list[first:max(first, end)]
}

// Checksum returns the CRC-32C of buf[from:to] with its gaps filled, continued from a seed. The range must cut no gap.
func (g *Gaps) Checksum(seed uint32, buf []byte, from, to int) uint32 {
	for _, gap := range g.overlapping(from, to) {
		seed = crc32.Update(seed, castagnoli, buf[from:gap.at])
		seed, from = gap.sum^shift(seed, len(gap.bytes)), gap.end()
	}
	return crc32.Update(seed, castagnoli, buf[from:to])
}

// Parts returns buf[from:to] with its gaps filled, as slices of which none is empty.
func (g *Gaps) Parts(buf []byte, from, to int) [][]byte {
	gaps := g.overlapping(from, to)
	parts := make([][]byte, 0, 2*len(gaps)+1)
	for _, gap := range gaps {
		if from < gap.at {
			parts, from = append(parts, buf[from:gap.at]), gap.at
		}
		end := min(gap.end(), to)
		parts, from = append(parts, gap.bytes[from-gap.at:end-gap.at]), end
	}
	if from < to {
		parts = append(parts, buf[from:to])
	}
	return parts
}

// Fill copies the gaps' bytes into buf, for a writer that takes no parts. No gap is left then.
func (g *Gaps) Fill(buf []byte) {
	for _, gap := range g.overlapping(0, len(buf)) {
		copy(buf[gap.at:], gap.bytes)
	}
	g.Reset()
}

// Reset forgets all gaps.
func (g *Gaps) Reset() {
	if g != nil {
		clear(g.list)
		g.list = g.list[:0]
	}
}
