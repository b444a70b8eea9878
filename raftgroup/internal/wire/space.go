package wire

import (
	"encoding/binary"
	"fmt"
)

// EncodeDiskNotice returns the payload that says whether the sender's disk is full.
func EncodeDiskNotice(full bool) []byte {
	if full {
		return []byte{KindDiskNotice, 1}
	}
	return []byte{KindDiskNotice, 0}
}

// DecodeDiskNotice reverses EncodeDiskNotice.
func DecodeDiskNotice(payload []byte) (full bool, err error) {
	if len(payload) < 2 {
		return false, fmt.Errorf("%w: empty disk notice", ErrBadMessage)
	}
	return payload[1] != 0, nil
}

// SnapshotHint describes the snapshot that a leader holds.
type SnapshotHint struct {
	Index uint64
	Size  int64
}

// EncodeSnapshotHint returns the payload of a hint.
func EncodeSnapshotHint(h SnapshotHint) []byte {
	return binary.AppendUvarint(binary.AppendUvarint([]byte{KindSnapshotHint}, h.Index), uint64(h.Size))
}

// DecodeSnapshotHint reverses EncodeSnapshotHint.
func DecodeSnapshotHint(payload []byte) (SnapshotHint, error) {
	index, n := binary.Uvarint(payload[1:])
	size, m := binary.Uvarint(payload[1+max(n, 0):])
	if n <= 0 || m <= 0 || index > MaxNumber || size > MaxNumber {
		return SnapshotHint{}, fmt.Errorf("%w: snapshot hint", ErrBadMessage)
	}
	return SnapshotHint{index, int64(size)}, nil
}
