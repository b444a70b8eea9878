package eventlog

import (
	"iter"
	"sort"
	"time"

	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Both kinds of chunks have sizes that Go's allocator does not round up.
const (
	chunkBytes   = 32 << 10
	chunkEntries = 128
)

// record is an event with its encoded value.
type record struct {
	offset    uint64
	unixNanos int64
	value     []byte
}

func (r record) digest() base.Digest { return base.Hash("", r.value, r.offset, uint64(r.unixNanos)) }
func (r record) time() time.Time     { return time.Unix(0, r.unixNanos) }

// entry is a stored record without its value. It takes half of EventOverhead.
type entry struct {
	offset    uint64
	unixNanos int64
	valueEnd  uint64 // a position in records.values, at which the next value starts
	digest    base.Digest
}

func (e entry) time() time.Time { return time.Unix(0, e.unixNanos) }

// records holds the retained events in the order of their offsets, in chunks without pointers.
//
// Large values span chunks too. Go would round an allocation of their own up by as much as a quarter, and the
// log would exceed its MaxBytes.
type records struct {
	entries tape[entry]
	values  tape[byte]
	digest  base.Digest
}

func newRecords() records {
	return records{entries: tape[entry]{chunkLen: chunkEntries}, values: tape[byte]{chunkLen: chunkBytes}}
}

// Len returns the number of records.
func (rs *records) Len() int { return int(rs.entries.end - rs.entries.start) }

// size returns what the records count toward MaxBytes.
func (rs *records) size() int64 {
	return int64(rs.values.end-rs.values.start) + EventOverhead*int64(rs.Len())
}

// sizeOfLast is size for the newest n records.
func (rs *records) sizeOfLast(n uint64) int64 {
	if n == uint64(rs.Len()) {
		return rs.size()
	}
	return int64(rs.values.end - rs.entries.at(rs.entries.end-n-1).valueEnd + EventOverhead*n)
}

// push adds a copy of r, whose offset must be the highest.
func (rs *records) push(r record) {
	rs.values.append(r.value...)
	e := entry{offset: r.offset, unixNanos: r.unixNanos, valueEnd: rs.values.end, digest: r.digest()}
	rs.entries.append(e)
	rs.digest += e.digest
}

func (rs *records) oldest() (_ entry, ok bool) {
	if rs.Len() == 0 {
		return entry{}, false
	}
	return rs.entries.at(rs.entries.start), true
}

// dropOldest needs at least one record.
func (rs *records) dropOldest() {
	e := rs.entries.at(rs.entries.start)
	rs.entries.dropBefore(rs.entries.start + 1)
	rs.values.dropBefore(e.valueEnd)
	rs.digest -= e.digest
}

// between iterates over the records from an offset up to but excluding end. Their values are read-only, and stay valid.
func (rs *records) between(from, end uint64) iter.Seq[record] {
	return func(yield func(record) bool) {
		skipped := sort.Search(rs.Len(), func(i int) bool { return rs.entries.at(rs.entries.start+uint64(i)).offset >= from })
		position, valueStart := rs.entries.start+uint64(skipped), rs.values.start
		if skipped > 0 {
			valueStart = rs.entries.at(position - 1).valueEnd
		}
		for ; position < rs.entries.end; position++ {
			e := rs.entries.at(position)
			if e.offset >= end || !yield(record{e.offset, e.unixNanos, rs.values.slice(valueStart, e.valueEnd)}) {
				return
			}
			valueStart = e.valueEnd
		}
	}
}

// clone returns a read-only copy that later changes do not affect.
func (rs *records) clone() *records {
	return &records{entries: rs.entries.clone(), values: rs.values.clone(), digest: rs.digest}
}
