package gossip

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/copycat-replication/copycat/security"
)

// With a key, memberlist trusts two things before it has authenticated anything, and the sockets look at
// both first. The version of the encryption is not authenticated at all: with version 0, which we never
// send, it takes a message's last byte for a length of padding, and panics on a goroutine of its own
// (security.go, as of 0.7.0). Anybody has such a message for the asking: the encrypted answer to rubbish.
// And it collects up to 20 MiB of each stream.
//
//	packet, and stream that another has opened:  labelType, length, label, then
//	packet:                                      version, nonce, ...
//	stream, one message in each direction:       encryptedType, length (4), version, nonce, ...
const (
	labelBytes        = 2 + len(label)
	encryptedType     = 10
	checksumType      = 12
	sealedHeadBytes   = 6
	encryptionVersion = 1
	// maxSealedBytes is more than the list of 4,096 nodes with the longest metadata, and a message of ours.
	maxSealedBytes = 4 << 20
)

// screenPacket returns what memberlist may see of a packet, or nil.
func screenPacket(packet []byte, key security.Stage) []byte {
	switch {
	case key == security.Off || len(packet) <= labelBytes || packet[labelBytes] != 0: // it refuses the other versions itself
		return packet
	case key == security.Required:
		return nil
	}
	// A plain ping begins with 0 too. Behind a checksum it cannot be taken for ciphertext.
	message := packet[labelBytes:]
	return slices.Concat(packet[:labelBytes], binary.BigEndian.AppendUint32([]byte{checksumType}, crc32.ChecksumIEEE(message)), message)
}

// streamScreen looks at the beginning of an encrypted stream, as that is read. The zero value passes all.
type streamScreen struct {
	head    []byte // as far as it has come; its capacity is what is looked at
	refusal error
}

func newStreamScreen(inbound bool) streamScreen {
	if inbound {
		return streamScreen{head: make([]byte, 0, labelBytes+sealedHeadBytes)}
	}
	return streamScreen{head: make([]byte, 0, sealedHeadBytes)}
}

// check takes the next bytes; after an error none of them may be passed on. What has another
// label, or is not encrypted, memberlist refuses itself.
func (s *streamScreen) check(b []byte) error {
	missing := cap(s.head) - len(s.head)
	if missing == 0 {
		return s.refusal
	}
	if s.head = append(s.head, b[:min(len(b), missing)]...); len(b) < missing {
		return nil
	}
	head := s.head[len(s.head)-sealedHeadBytes:]
	size, version := binary.BigEndian.Uint32(head[1:]), head[5]
	if head[0] == encryptedType && (size > maxSealedBytes || version != encryptionVersion) {
		s.refusal = fmt.Errorf("%w: stream of %d bytes, encrypted by version %d", ErrMalformed, size, version)
	}
	return s.refusal
}
