package snapshot

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/cespare/xxhash/v2"
)

// digest makes the checksum of a whole file from its parts, in their order. It tells files apart, and finds
// the damage that passes a CRC. It is no guard against a forger, who could as well send another Ref.
//
// The user's bytes enter it as one XXH64 for each chunk. The maker and every receiver make it beside the
// changes of other structures, and a processor without instructions for SHA-256 takes seconds for a gigabyte.
type digest struct {
	hash  hash.Hash // whose Write never fails
	major uint16    // version of the file
}

func newDigest(major uint16) digest { return digest{sha256.New(), major} }

// addHead takes the header, the head, or both.
func (d digest) addHead(b []byte) { d.hash.Write(b) }

// addChunk takes a chunk's header and the user's bytes in it.
func (d digest) addChunk(header, user []byte) {
	d.hash.Write(header)
	if d.major == 1 {
		d.hash.Write(user)
		return
	}
	d.hash.Write(binary.LittleEndian.AppendUint64(nil, xxhash.Sum64(user)))
}

func (d digest) sum() [32]byte { return [32]byte(d.hash.Sum(nil)) }
