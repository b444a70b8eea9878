package base

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// Digest summarizes state. The digest of a collection is the sum of its elements' digests, so a machine
// keeps it current with += and -= and never scans its data. Digests are compared between releases: what
// goes into one is part of the format.
type Digest uint64

// Hash returns the digest of one element.
func Hash(key string, value []byte, numbers ...uint64) Digest {
	return HashWithSum(key, xxhash.Sum64(value), numbers...)
}

// HashWithSum is Hash for a value whose xxhash is known.
func HashWithSum(key string, valueSum uint64, numbers ...uint64) Digest {
	var scratch [96]byte
	b := binary.LittleEndian.AppendUint64(scratch[:0], xxhash.Sum64String(key))
	b = binary.LittleEndian.AppendUint64(b, valueSum)
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return Digest(xxhash.Sum64(b))
}
