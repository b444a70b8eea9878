package kvstate

import (
	"encoding/binary"
	"strings"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Record is one version of a key. All of it but the deadline is in one immutable allocation without pointers, which
// the table, its clones, the history and the record's renewals share. The layout is never stored or sent:
//
//	varint  the length of the rest
//	varints the Meta without Expires
//	varint  the value's hash, or 0 if it is not cached
//	bytes   the value
//
// The allocation holds its own length, so that a Record takes two words. With a string in place of the pointer,
// each key and each event would take 16 more bytes. The operator == compares identity, so use it only with Absent.
//
// The key is a separate string. All versions share it, and a caller that keeps a key does not pin a value.
type Record struct {
	data    unsafe.Pointer // set by NewRecord, and read by packed
	expires int64
}

// Absent is the record of a key that does not exist.
var Absent Record

// Meta is what a record holds beside the value.
type Meta struct {
	Revision, Created, Version uint64
	Expires                    int64 // Unix nanoseconds; 0: never
	Session                    copycat.SessionID
	Lease                      uint64
}

const (
	// packedNumbers is the number of varints between the length and the value.
	packedNumbers = 6
	// cacheHashFrom is the size from which a value's hash is cached. It bounds what a renewal hashes for the digest.
	cacheHashFrom = 1024
)

// NewRecord copies value into a record.
func NewRecord(m Meta, value []byte) Record {
	var hash uint64
	if len(value) >= cacheHashFrom {
		hash = xxhash.Sum64(value)
	}
	numbers := make([]byte, 0, packedNumbers*binary.MaxVarintLen64)
	// Created is a difference, because revisions are large after a restore.
	for _, n := range [packedNumbers]uint64{m.Revision, m.Revision - m.Created, m.Version, uint64(m.Session), m.Lease, hash} {
		numbers = binary.AppendUvarint(numbers, n)
	}
	length := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen64), uint64(len(numbers)+len(value)))
	var b strings.Builder
	b.Grow(len(length) + len(numbers) + len(value))
	b.Write(length)
	b.Write(numbers)
	b.Write(value)
	return Record{unsafe.Pointer(unsafe.StringData(b.String())), m.Expires}
}

// packed returns the bytes after the length, or "" for Absent.
func (r Record) packed() string {
	if r.data == nil {
		return ""
	}
	const shortest = 1 + packedNumbers // every allocation has this many bytes, which hold any length below 2^49
	length, rest := cutUvarint(unsafe.String((*byte)(r.data), shortest))
	return unsafe.String((*byte)(unsafe.Add(r.data, shortest-len(rest))), length)
}

// withDeadline returns r with another Expires. It copies nothing.
func (r Record) withDeadline(expires int64) Record { return Record{r.data, expires} }

// Unpack returns the record's parts without copying the value. Those of Absent are zero.
func (r Record) Unpack() (_ Meta, value string) {
	m, _, value := r.parts()
	return m, value
}

func (r Record) parts() (_ Meta, cachedHash uint64, value string) {
	var n [packedNumbers]uint64
	value = r.packed()
	for i := range n {
		n[i], value = cutUvarint(value)
	}
	return Meta{Revision: n[0], Created: n[0] - n[1], Version: n[2], Expires: r.expires, Session: copycat.SessionID(n[3]), Lease: n[4]}, n[5], value
}

func (r Record) digest(key string) base.Digest {
	m, hash, value := r.parts()
	if hash == 0 {
		hash = xxhash.Sum64String(value)
	}
	d := base.HashWithSum(key, hash, m.Revision, m.Created, m.Version, uint64(m.Expires), uint64(m.Session))
	if m.Lease != 0 {
		d += base.Hash(key, nil, m.Lease)
	}
	return d
}

// cutUvarint is binary.Uvarint for a string.
func cutUvarint(s string) (n uint64, rest string) {
	for i := range len(s) {
		n |= uint64(s[i]&0x7f) << (7 * uint(i))
		if s[i] < 0x80 {
			return n, s[i+1:]
		}
	}
	return 0, ""
}

// Revision returns the revision of the record's put, or 0 for Absent.
func (r Record) Revision() uint64 {
	revision, _ := cutUvarint(r.packed())
	return revision
}

// Meta returns the first result of Unpack.
func (r Record) Meta() Meta {
	m, _ := r.Unpack()
	return m
}

// Value returns the second result of Unpack.
func (r Record) Value() string {
	value := r.packed()
	for range packedNumbers {
		_, value = cutUvarint(value)
	}
	return value
}

// Store fills e, except its key, and returns it. It copies the value into e's buffer. It returns nil for Absent.
func (r Record) Store(e *kvpb.Entry) *kvpb.Entry {
	if r == Absent {
		return nil
	}
	m, value := r.Unpack()
	*e = kvpb.Entry{
		Key: e.Key, Value: append(e.Value[:0], value...), Revision: m.Revision, CreateRevision: m.Created, Version: m.Version,
		Expires: m.Expires, Session: uint64(m.Session), Lease: m.Lease,
	}
	return e
}

// LoadRecord reverses [Record.Store].
func LoadRecord(e *kvpb.Entry) Record {
	if e == nil {
		return Absent
	}
	return NewRecord(Meta{
		Revision: e.Revision, Created: e.CreateRevision, Version: e.Version,
		Expires: e.Expires, Session: copycat.SessionID(e.Session), Lease: e.Lease,
	}, e.Value)
}
