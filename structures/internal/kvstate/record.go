package kvstate

import (
	"encoding/binary"
	"strings"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Record is one version of a key: its Meta as varints, and then its value. That is one immutable allocation
// without pointers, which the table, its clones and the history share. The layout is never stored or sent.
//
// The key is a separate string. All versions share it, and a caller that keeps a key does not pin a value.
type Record string

// Absent is the record of a key that does not exist.
const Absent Record = ""

// Meta is what a record holds beside the value.
type Meta struct {
	Revision, Created, Version uint64
	Expires                    int64 // Unix nanoseconds; 0: never
	Session                    copycat.SessionID
	Lease                      uint64
}

const (
	metaNumbers  = 6
	maxMetaBytes = metaNumbers * binary.MaxVarintLen64
)

// appendTo encodes Created as a difference, because revisions are large after a restore.
func (m Meta) appendTo(b []byte) []byte {
	for _, n := range [metaNumbers]uint64{m.Revision, m.Revision - m.Created, m.Version, uint64(m.Expires), uint64(m.Session), m.Lease} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func (m Meta) digest(key, value string) base.Digest {
	d := base.HashString(key, value, m.Revision, m.Created, m.Version, uint64(m.Expires), uint64(m.Session))
	if m.Lease != 0 {
		d += base.Hash(key, nil, m.Lease)
	}
	return d
}

// NewRecord copies value into a record.
func NewRecord(m Meta, value []byte) Record {
	numbers := m.appendTo(make([]byte, 0, maxMetaBytes))
	var b strings.Builder
	b.Grow(len(numbers) + len(value))
	b.Write(numbers)
	b.Write(value)
	return Record(b.String())
}

// withDeadline returns a copy of r with another Expires.
func (r Record) withDeadline(expires int64) Record {
	m, value := r.Unpack()
	m.Expires = expires
	return Record(string(m.appendTo(make([]byte, 0, maxMetaBytes))) + value)
}

// Unpack returns the record's parts without copying the value. Those of Absent are zero.
func (r Record) Unpack() (_ Meta, value string) {
	var n [metaNumbers]uint64
	value = string(r)
	for i := range n {
		n[i], value = cutUvarint(value)
	}
	return Meta{Revision: n[0], Created: n[0] - n[1], Version: n[2], Expires: int64(n[3]), Session: copycat.SessionID(n[4]), Lease: n[5]}, value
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
	revision, _ := cutUvarint(string(r))
	return revision
}

// Meta returns the first result of Unpack.
func (r Record) Meta() Meta {
	m, _ := r.Unpack()
	return m
}

// Value returns the second result of Unpack.
func (r Record) Value() string {
	value := string(r)
	for range metaNumbers {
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
