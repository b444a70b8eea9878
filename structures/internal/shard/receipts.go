package shard

import (
	"math"
	"slices"
	"time"

	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// These are part of the format.
const (
	// latestReceipts is how many receipts a shard keeps whatever their age.
	latestReceipts = 65_536
	// expiryBatch is how many it forgets at one log entry. After an outage or a restore, a million may be due.
	expiryBatch = 8192
)

// receipts holds the results of idempotent writes. A receipt is forgotten once it is not among the latest ones and
// its window has ended. Until a shard is timed, which needs version 6, its receipts have no window.
//
// Every receipt is in byID, and in either latest or displaced. These hold only slots, which keeps a receipt at
// 40 bytes in the slab and about 14 in the indexes.
type receipts struct {
	timed     bool
	slab      slab
	byID      base.Tree[slot] // by point and token
	latest    []slot          // oldest first
	displaced base.Tree[slot] // by the end of the window
	digest    base.Digest
}

//go:noinline
func newReceipts(timed bool) *receipts {
	const degree = 128
	rs := &receipts{timed: timed}
	rs.byID = base.NewTree(degree, func(a, b slot) bool { return idLess(rs.slab.at(a), rs.slab.at(b)) })
	rs.displaced = base.NewTree(degree, func(a, b slot) bool {
		x, y := rs.slab.at(a), rs.slab.at(b)
		return x.Until < y.Until || x.Until == y.Until && idLess(x, y)
	})
	return rs
}

func idLess(a, b *pb.Receipt) bool {
	return a.Point < b.Point || a.Point == b.Point && a.Token < b.Token
}

// windowEnd returns the Until of a receipt whose window begins now.
func windowEnd(now time.Time, window time.Duration) uint32 {
	return uint32(min(max(now.Add(window).Unix(), 0)+1, math.MaxUint32))
}

func hasEnded(r *pb.Receipt, now time.Time) bool { return r.Until == 0 || int64(r.Until) <= now.Unix() }

func (rs *receipts) len() int { return rs.byID.Len() }

// find returns nil or a receipt that is valid until the next change.
func (rs *receipts) find(point, token uint64) *pb.Receipt {
	if token == 0 {
		return nil
	}
	if s, ok := rs.byID.Get(rs.slab.probe(point, token)); ok {
		return rs.slab.at(s)
	}
	return nil
}

// add remembers a receipt, of a write or from another shard, that find does not know.
func (rs *receipts) add(r pb.Receipt, now time.Time) {
	if !rs.timed {
		r.Until, r.Displaced = 0, false // as an older build drops them
	} else if r.Until == 0 {
		r.Until = windowEnd(now, base.DefaultWindow)
	}
	if rs.insert(r); len(rs.latest) <= latestReceipts {
		return
	}
	s := rs.latest[0]
	rs.latest = rs.latest[1:]
	if oldest := *rs.slab.at(s); hasEnded(&oldest, now) {
		rs.remove(s)
	} else {
		oldest.Displaced = true
		rs.replace(s, oldest)
		rs.displaced.ReplaceOrInsert(s)
	}
}

// insert stores a receipt as it is.
func (rs *receipts) insert(r pb.Receipt) {
	s := rs.slab.add(r)
	rs.byID.ReplaceOrInsert(s)
	if rs.digest += receiptDigest(&r); r.Displaced {
		rs.displaced.ReplaceOrInsert(s)
	} else {
		rs.latest = append(rs.latest, s)
	}
}

// replace changes a receipt that is not in displaced.
func (rs *receipts) replace(s slot, r pb.Receipt) {
	rs.digest += receiptDigest(&r) - receiptDigest(rs.slab.at(s))
	rs.slab.set(s, r)
}

// remove forgets a receipt that is neither in latest nor in displaced any more.
func (rs *receipts) remove(s slot) {
	rs.byID.Delete(s)
	rs.digest -= receiptDigest(rs.slab.at(s))
	rs.slab.free(s)
}

// startTiming gives the default window to the receipts so far, because any of them may be new.
func (rs *receipts) startTiming(now time.Time) {
	if rs.timed {
		return
	}
	rs.timed = true
	for _, s := range rs.latest {
		r := *rs.slab.at(s)
		r.Until = windowEnd(now, base.DefaultWindow)
		rs.replace(s, r)
	}
}

// nextDeadline returns when expire has something to forget, or the zero time.
func (rs *receipts) nextDeadline() time.Time {
	if s, ok := rs.displaced.Min(); ok {
		return time.Unix(int64(rs.slab.at(s).Until), 0)
	}
	return time.Time{}
}

// expire forgets a batch of the displaced receipts whose window has ended. While more are due, the deadline stays in
// the past, so the next log entry continues. It returns rs, or after a burst a smaller copy.
func (rs *receipts) expire(now time.Time) *receipts {
	for range expiryBatch {
		s, ok := rs.displaced.Min()
		if !ok || !hasEnded(rs.slab.at(s), now) {
			break
		}
		rs.displaced.DeleteMin()
		rs.remove(s)
	}
	if rs.displaced.Len() > 0 || len(rs.slab.unused) < latestReceipts {
		return rs
	}
	smaller := newReceipts(rs.timed)
	for _, s := range rs.latest {
		smaller.insert(*rs.slab.at(s))
	}
	return smaller
}

// ascend visits the receipts at points from start up to but excluding end, until visit returns false.
func (rs *receipts) ascend(start, end uint64, visit func(s slot, point uint64) bool) {
	rs.byID.AscendGreaterOrEqual(rs.slab.probe(start, 0), func(s slot) bool {
		point := rs.slab.at(s).Point
		return point < end && visit(s, point)
	})
}

// extract removes and returns the receipts at the selected points of a range, with the latest ones last and in their order.
func (rs *receipts) extract(start, end uint64, selected func(point uint64) bool) (taken []*pb.Receipt) {
	var slots []slot
	leaving := map[slot]bool{} // from latest
	rs.ascend(start, end, func(s slot, point uint64) bool {
		switch {
		case !selected(point):
		case rs.slab.at(s).Displaced:
			slots = append(slots, s)
		default:
			leaving[s] = true
		}
		return true
	})
	for _, s := range slots {
		rs.displaced.Delete(s)
	}
	if len(leaving) > 0 {
		rs.latest = slices.DeleteFunc(rs.latest, func(s slot) bool {
			if leaving[s] {
				slots = append(slots, s)
			}
			return leaving[s]
		})
	}
	for _, s := range slots {
		taken = append(taken, new(*rs.slab.at(s)))
		rs.remove(s)
	}
	return taken
}

// capture returns a function that writes the present receipts while they change.
func (rs *receipts) capture() func(*base.Writer) {
	frozen, displaced, latest := rs.slab.freeze(), rs.displaced.Clone(), slices.Clone(rs.latest)
	return func(w *base.Writer) {
		displaced.Ascend(func(s slot) bool { return w.Write(frozen.at(s)) }) // compares nothing, so it does not read rs
		for _, s := range latest {
			w.Write(frozen.at(s))
		}
	}
}

func receiptDigest(r *pb.Receipt) base.Digest {
	switch {
	case r.Until == 0:
		return base.Hash("receipt", nil, r.Point, r.Token, r.Fingerprint, r.Revision)
	case r.Displaced:
		return base.Hash("displaced receipt", nil, r.Point, r.Token, r.Fingerprint, r.Revision, uint64(r.Until))
	}
	return base.Hash("timed receipt", nil, r.Point, r.Token, r.Fingerprint, r.Revision, uint64(r.Until))
}
