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
// log entry, and the call within that entry. It can also name one change or event of a call.
// Positions are comparable. The zero value precedes all others.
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
		cmp.Compare(a.Change-1, b.Change-1), // zero wraps around, and comes last
		cmp.Compare(a.Event-1, b.Event-1),
	)
}

// String describes the position for logs. Use MarshalText to store or send it.
func (p Position) String() string {
	if p.IsZero() {
		return "none"
	}
	parts := position.PartsOf(p)
	text := fmt.Sprintf("%s@%d", parts.Group, parts.Index)
	if parts.Call != position.CallLast {
		text += fmt.Sprintf(".%d", parts.Call)
	}
	if parts.IsInsideCall() {
		text += fmt.Sprintf("(%d,%d)", parts.Change, parts.Event)
	}
	return text
}

// An encoded position is a version byte, the big-endian fields of position.Parts and a CRC-32. Version 1
// lacks Change and Event. It is written if both are zero, so that the text of a stored position stays the same.
const (
	positionSizeV1 = 1 + 16 + 16 + 8 + 4 + 8 + 4 + 8 + crc32.Size
	positionSizeV2 = positionSizeV1 + 4 + 4
)

// MarshalBinary encodes the position. The zero value has no bytes. It never fails.
func (p Position) MarshalBinary() ([]byte, error) {
	if p.IsZero() {
		return []byte{}, nil
	}
	parts := position.PartsOf(p)
	data := append(make([]byte, 0, positionSizeV2), 1)
	data = append(data, parts.Cluster[:]...)
	data = append(data, parts.Group.Structure[:]...)
	data = binary.BigEndian.AppendUint64(data, parts.Group.Incarnation.Birth)
	data = binary.BigEndian.AppendUint32(data, parts.Group.Incarnation.Recovery)
	data = binary.BigEndian.AppendUint64(data, parts.Index)
	data = binary.BigEndian.AppendUint32(data, parts.Call)
	data = binary.BigEndian.AppendUint64(data, uint64(parts.Time))
	if parts.IsInsideCall() {
		data[0] = 2
		data = binary.BigEndian.AppendUint32(data, parts.Change)
		data = binary.BigEndian.AppendUint32(data, parts.Event)
	}
	return binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data)), nil
}

// UnmarshalBinary decodes the result of MarshalBinary. After ErrMalformedPosition, p is unchanged.
func (p *Position) UnmarshalBinary(data []byte) error {
	size := positionSizeV1
	switch {
	case len(data) == 0:
		*p = Position{}
		return nil
	case data[0] == 2:
		size = positionSizeV2
	case data[0] != 1:
		return fmt.Errorf("%w: unknown version %d", ErrMalformedPosition, data[0])
	}
	body := size - crc32.Size
	switch {
	case len(data) != size:
		return fmt.Errorf("%w: %d bytes, want %d", ErrMalformedPosition, len(data), size)
	case crc32.ChecksumIEEE(data[:body]) != binary.BigEndian.Uint32(data[body:]):
		return fmt.Errorf("%w: wrong checksum", ErrMalformedPosition)
	}
	var fields [positionSizeV2]byte
	copy(fields[:], data[1:body])
	var parts position.Parts
	_, err := binary.Decode(fields[:], binary.BigEndian, &parts)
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
