package api

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// ErrMalformedPosition means that bytes or text are not an encoded Position.
var ErrMalformedPosition = errors.New("malformed position")

// Position identifies one call to a state machine: the cluster, the structure and its incarnation, the
// log entry, and the call within that entry. Positions are comparable. The zero value precedes all others.
type Position position.Opaque

// IsZero reports whether p is the zero value.
func (p Position) IsZero() bool { return p == Position{} }

// Index returns the index of the log entry. Calls for the same entry share it.
func (p Position) Index() uint64 { return position.PartsOf(p).Index }

// Compare returns -1, 0 or +1 if p is before, equal to or after q. Positions of one structure are ordered
// by incarnation and then by log order. The order of different structures is consistent but arbitrary.
func (p Position) Compare(q Position) int {
	a, b := position.PartsOf(p), position.PartsOf(q)
	return cmp.Or(
		bytes.Compare(a.Cluster[:], b.Cluster[:]),
		bytes.Compare(a.Group.Structure[:], b.Group.Structure[:]),
		cmp.Compare(a.Group.Incarnation.Birth, b.Group.Incarnation.Birth),
		cmp.Compare(a.Group.Incarnation.Recovery, b.Group.Incarnation.Recovery),
		cmp.Compare(a.Index, b.Index),
		cmp.Compare(a.Call, b.Call),
	)
}

// String describes the position for logs. Use MarshalText to store or send it.
func (p Position) String() string {
	parts := position.PartsOf(p)
	switch {
	case p.IsZero():
		return "none"
	case parts.Call == position.CallLast:
		return fmt.Sprintf("%s@%d", parts.Group, parts.Index)
	}
	return fmt.Sprintf("%s@%d.%d", parts.Group, parts.Index, parts.Call)
}

// An encoded position is a version byte, the big-endian fields of position.Parts and a CRC-32.
const (
	positionVersion = 1
	positionSize    = 1 + 16 + 16 + 8 + 4 + 8 + 4 + 8 + crc32.Size
)

// MarshalBinary encodes the position. The zero value has no bytes. It never fails.
func (p Position) MarshalBinary() ([]byte, error) {
	if p.IsZero() {
		return []byte{}, nil
	}
	parts := position.PartsOf(p)
	data := append(make([]byte, 0, positionSize), positionVersion)
	data = append(data, parts.Cluster[:]...)
	data = append(data, parts.Group.Structure[:]...)
	data = binary.BigEndian.AppendUint64(data, parts.Group.Incarnation.Birth)
	data = binary.BigEndian.AppendUint32(data, parts.Group.Incarnation.Recovery)
	data = binary.BigEndian.AppendUint64(data, parts.Index)
	data = binary.BigEndian.AppendUint32(data, parts.Call)
	data = binary.BigEndian.AppendUint64(data, uint64(parts.Time))
	return binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data)), nil
}

// UnmarshalBinary decodes the result of MarshalBinary. After ErrMalformedPosition, p is unchanged.
func (p *Position) UnmarshalBinary(data []byte) error {
	const body = positionSize - crc32.Size
	switch {
	case len(data) == 0:
		*p = Position{}
		return nil
	case data[0] != positionVersion:
		return fmt.Errorf("%w: unknown version %d", ErrMalformedPosition, data[0])
	case len(data) != positionSize:
		return fmt.Errorf("%w: %d bytes, want %d", ErrMalformedPosition, len(data), positionSize)
	case crc32.ChecksumIEEE(data[:body]) != binary.BigEndian.Uint32(data[body:]):
		return fmt.Errorf("%w: wrong checksum", ErrMalformedPosition)
	}
	var parts position.Parts
	_, err := binary.Decode(data[1:body], binary.BigEndian, &parts)
	*p = Position(position.New(parts))
	return err
}

// MarshalText encodes the position as text that is safe in URLs, headers and cookies.
func (p Position) MarshalText() ([]byte, error) {
	data, err := p.MarshalBinary()
	return base64.RawURLEncoding.AppendEncode([]byte{}, data), err
}

// UnmarshalText decodes the result of MarshalText. After ErrMalformedPosition, p is unchanged.
func (p *Position) UnmarshalText(text []byte) error {
	data, err := base64.RawURLEncoding.AppendDecode(nil, text)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedPosition, err)
	}
	return p.UnmarshalBinary(data)
}
