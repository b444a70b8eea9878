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
	data    unsafe.Pointer // set by pack, and read by packed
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

// unpacked is a record with its parts. A write unpacks each record once, and passes this on.
type unpacked struct {
	Meta
	record     Record
	cachedHash uint64
	value      string // in the record's memory
}

// NewRecord copies value into a record.
func NewRecord(m Meta, value []byte) Record {
	u := unpacked{Meta: m}
	u.pack(value)
	return u.record
}

// pack makes a record of u.Meta and a copy of value, and sets the other fields.
func (u *unpacked) pack(value []byte) {
	if len(value) >= cacheHashFrom {
		u.cachedHash = xxhash.Sum64(value)
	}
	numbers := make([]byte, 0, packedNumbers*binary.MaxVarintLen64)
	// Created is a difference, because revisions are large after a restore.
	for _, n := range [packedNumbers]uint64{u.Revision, u.Revision - u.Created, u.Version, uint64(u.Session), u.Lease, u.cachedHash} {
		numbers = binary.AppendUvarint(numbers, n)
	}
	length := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen64), uint64(len(numbers)+len(value)))
	var b strings.Builder
	b.Grow(len(length) + len(numbers) + len(value))
	b.Write(length)
	b.Write(numbers)
	b.Write(value)
	data := b.String()
	u.record, u.value = Record{unsafe.Pointer(unsafe.StringData(data)), u.Expires}, data[len(data)-len(value):]
}

// packed returns the bytes after the length, or "" for Absent.
func (r Record) packed() string {
	if r.data == nil {
		return ""
	}
	const shortest = 1 + packedNumbers // every allocation has this many bytes, which hold any length below 2^49
	length, end := uvarintAt(unsafe.String((*byte)(r.data), shortest), 0)
	return unsafe.String((*byte)(unsafe.Add(r.data, end)), length)
}

// withDeadline returns r with another Expires. It copies nothing.
func (r Record) withDeadline(expires int64) Record { return Record{r.data, expires} }

// Unpack returns the record's parts without copying the value. Those of Absent are zero.
func (r Record) Unpack() (_ Meta, value string) {
	var u unpacked
	u.unpack(r)
	return u.Meta, u.value
}

// unpack sets all fields from r.
func (u *unpacked) unpack(r Record) {
	var n [packedNumbers]uint64
	packed, at := r.packed(), 0
	for i := range n {
		n[i], at = uvarintAt(packed, at)
	}
	u.Revision, u.Created, u.Version, u.Session, u.Lease = n[0], n[0]-n[1], n[2], copycat.SessionID(n[3]), n[4]
	u.Expires, u.record, u.cachedHash, u.value = r.expires, r, n[5], packed[at:]
}

func (u *unpacked) digest(key string) base.Digest {
	hash := u.cachedHash
	if hash == 0 {
		hash = xxhash.Sum64String(u.value)
	}
	d := base.HashWithSum(key, hash, u.Revision, u.Created, u.Version, uint64(u.Expires), uint64(u.Session))
	if u.Lease != 0 {
		d += base.Hash(key, nil, u.Lease)
	}
	return d
}

// uvarintAt returns the varint at a position of s, and the position after it. At the end of s it returns 0.
func uvarintAt(s string, at int) (n uint64, end int) {
	for shift := uint(0); uint(at) < uint(len(s)); shift += 7 {
		b := s[at]
		n |= uint64(b&0x7f) << (shift % 64)
		if at++; b < 0x80 {
			break
		}
	}
	return n, at
}

// Revision returns the revision of the record's put, or 0 for Absent.
func (r Record) Revision() uint64 {
	revision, _ := uvarintAt(r.packed(), 0)
	return revision
}

// Meta returns the first result of Unpack.
func (r Record) Meta() Meta {
	m, _ := r.Unpack()
	return m
}

// Value returns the second result of Unpack.
func (r Record) Value() string {
	packed, at := r.packed(), 0
	for range packedNumbers {
		_, at = uvarintAt(packed, at)
	}
	return packed[at:]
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
