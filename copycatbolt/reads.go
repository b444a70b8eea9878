package copycatbolt

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// span is a range of keys that includes both ends. It may include sequenceKey, which sorts before all others.
type span struct {
	first, last []byte
	isOpen      bool // it has no last key
}

func spanOf(key []byte) span { return span{first: key, last: key} }

func (s span) endsBefore(key []byte) bool { return !s.isOpen && bytes.Compare(s.last, key) < 0 }

func (s span) overlaps(other span) bool {
	return !s.endsBefore(other.first) && !other.endsBefore(s.first)
}

// extend makes the span reach a key that a walk from within it has found.
func (s *span) extend(d direction, key []byte) {
	switch {
	case d == forward && s.endsBefore(key):
		s.last = key
	case d == backward && bytes.Compare(key, s.first) < 0:
		s.first = key
	}
}

// appendSpan merges a span into the last one of a list if they overlap, as the steps of a cursor do.
func appendSpan(spans []span, next span) []span {
	if len(spans) == 0 || !spans[len(spans)-1].overlaps(next) {
		return append(spans, next)
	}
	merged := &spans[len(spans)-1]
	if bytes.Compare(next.first, merged.first) < 0 {
		merged.first = next.first
	}
	if next.isOpen || merged.endsBefore(next.last) {
		merged.last, merged.isOpen = next.last, next.isOpen
	}
	return spans
}

// bucketReads is what a transaction has read in one bucket. The spans are sorted, and do not overlap.
type bucketReads struct {
	bucket bucketPath
	spans  []span
}

// readSet is all that a transaction has read of the state that it began with, including the absence of keys.
type readSet []bucketReads

// reads must be called before the transaction ends. The spans may refer to the file.
func (tx *Tx) reads() readSet {
	set := make(readSet, 0, len(tx.opened))
	for _, b := range tx.opened {
		slices.SortFunc(b.spans, func(a, b span) int { return bytes.Compare(a.first, b.first) })
		merged := b.spans[:0]
		for _, s := range b.spans {
			merged = appendSpan(merged, s)
		}
		if len(merged) > 0 {
			set = append(set, bucketReads{b.node.path, merged})
		}
	}
	return set
}

func (r readSet) clone() readSet {
	own := make(readSet, len(r))
	var keys arena
	for i, reads := range r {
		own[i] = bucketReads{reads.bucket, make([]span, len(reads.spans))}
		for j, s := range reads.spans {
			own[i].spans[j] = span{keys.clone(s.first), keys.clone(s.last), s.isOpen}
		}
	}
	return own
}

func (r readSet) includes(bucket bucketPath, key []byte) bool {
	for _, reads := range r {
		if reads.bucket != bucket {
			continue
		}
		_, found := slices.BinarySearchFunc(reads.spans, key, func(s span, key []byte) int {
			if s.endsBefore(key) {
				return -1
			}
			return max(bytes.Compare(s.first, key), 0)
		})
		return found
	}
	return false
}

// readSum stands for the content of a readSet. A transaction that began with the same sum has seen the same. Its
// correctness rests on that, so the hash is a cryptographic one. What goes into it is part of the format.
type readSum [16]byte

// hashBatch is how many bytes sum collects for one call of the hash, which is slow for short writes.
const hashBatch = 4 << 10

// sum hashes the version, and what the spans contain now.
func (r readSet) sum(o *overlay) readSum {
	hash, pending := sha256.New(), binary.AppendUvarint(make([]byte, 0, 128), o.version())
	add := func(kind byte, key []byte, number uint64, value []byte) {
		pending = binary.AppendUvarint(appendBytes(append(pending, kind), key), number)
		if len(pending)+len(value) < hashBatch {
			pending = append(pending, value...)
			return
		}
		_, _ = hash.Write(pending) // a hash never fails
		_, _ = hash.Write(value)
		pending = pending[:0]
	}
	addEntry := func(e entry) {
		if e.isBucket() {
			add(recordBucket, e.key, 0, nil)
		} else if e.exists() {
			add(recordValue, e.key, uint64(len(e.value)), e.value)
		}
	}
	o.inFile++
	for _, reads := range r {
		if n := o.find(reads.bucket); n != nil { // otherwise the read of its name differs
			for _, s := range reads.spans {
				if string(s.first) == sequenceKey {
					add(recordBucket, s.first, n.sequence, nil)
				}
				n.forEachIn(s, addEntry)
			}
		}
		add(recordEnd, nil, 0, nil)
	}
	o.inFile--
	_, _ = hash.Write(pending)
	return readSum(hash.Sum(pending[:0]))
}

func (n *node) forEachIn(s span, each func(entry)) {
	if isOneKey := !s.isOpen && bytes.Equal(s.first, s.last); isOneKey {
		each(n.lookup(s.first))
		return
	}
	for e := range n.entriesFrom(s.first) {
		if s.endsBefore(e.key) {
			return
		}
		each(e)
	}
}
