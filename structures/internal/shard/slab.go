package shard

import (
	"math"
	"slices"

	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
)

// slot is a receipt's place in a slab.
type slot uint32

const (
	pageSlots      = 256
	probeSlot slot = math.MaxUint32
)

// slab stores receipts in pages without pointers. A page that a snapshot may be reading is copied before it changes.
type slab struct {
	pages  []*[pageSlots]pb.Receipt
	shared []bool // by page
	unused []slot
	sought pb.Receipt // at probeSlot
}

func (b *slab) at(s slot) *pb.Receipt {
	if s == probeSlot {
		return &b.sought
	}
	return &b.pages[s/pageSlots][s%pageSlots]
}

// probe returns a slot with which an index can be searched, until the next call.
func (b *slab) probe(point, token uint64) slot {
	b.sought = pb.Receipt{Point: point, Token: token}
	return probeSlot
}

func (b *slab) set(s slot, r pb.Receipt) {
	if page := s / pageSlots; b.shared[page] {
		b.pages[page], b.shared[page] = new(*b.pages[page]), false
	}
	*b.at(s) = r
}

func (b *slab) add(r pb.Receipt) slot {
	if len(b.unused) == 0 {
		for i := range pageSlots {
			b.free(slot(len(b.pages)*pageSlots + i))
		}
		b.pages, b.shared = append(b.pages, new([pageSlots]pb.Receipt)), append(b.shared, false)
	}
	s := b.unused[len(b.unused)-1]
	b.unused = b.unused[:len(b.unused)-1]
	b.set(s, r)
	return s
}

func (b *slab) free(s slot) { b.unused = append(b.unused, s) }

// freeze returns a copy for reading, which later changes do not affect.
func (b *slab) freeze() *slab {
	b.shared = slices.Repeat([]bool{true}, len(b.pages))
	return &slab{pages: slices.Clone(b.pages)}
}
