package grouplog

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/crypt"
)

// An outline is a batch without its payloads, which State.Apply never looks into. It exists only in memory:
//
//	0  u8   0, which no entry has as its version, so that every other reader refuses an outline
//	1  u32  size of the entry
//	5       the entry up to its payloads
//	        the entry's last bytes, which name the key of an encrypted batch
const (
	outlineHeaderSize = 5
	// outlineGain is how many times smaller than its entry an outline must be.
	outlineGain = 8
)

// Outline returns the outline of an entry, or nil unless the entry is a batch that consists mostly of payloads.
func Outline(typ raftpb.EntryType, data []byte) []byte {
	if kind, _, err := EntryKind(data); err != nil || kind != KindBatch || typ != raftpb.EntryNormal {
		return nil
	}
	b, err := DecodeBatch(data)
	front := batchHeaderSize + len(b.lengths)
	if err != nil || outlineGain*(outlineHeaderSize+front+crypt.TrailerBytes) > len(data) {
		return nil
	}
	var header [outlineHeaderSize]byte
	binary.LittleEndian.PutUint32(header[1:], uint32(len(data)))
	return slices.Concat(header[:], data[:front], data[len(data)-crypt.TrailerBytes:])
}

// ExpandOutline returns data that has the same effect on a State as the outline's entry. Its payloads are arbitrary.
// It uses buf if that is large enough.
func ExpandOutline(buf, outline []byte) []byte {
	size, trailer := int(binary.LittleEndian.Uint32(outline[1:])), len(outline)-crypt.TrailerBytes
	data := slices.Grow(buf[:0], size)[:size]
	copy(data, outline[outlineHeaderSize:trailer])
	copy(data[size-crypt.TrailerBytes:], outline[trailer:])
	return data
}
