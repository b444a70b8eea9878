package copycatbolt

import (
	"encoding/binary"
	"iter"
)

// bucketPath names a bucket. It has a uvarint length and a name for each level, and is empty for the top level.
// A path sorts before the paths below it. It is part of the digest.
type bucketPath string

const topLevel bucketPath = ""

func (p bucketPath) child(name []byte) bucketPath {
	return bucketPath(append(binary.AppendUvarint([]byte(p), uint64(len(name))), name...))
}

// names yields the names from the top level down. It stops at a malformed one.
func (p bucketPath) names() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := []byte(p); len(rest) > 0; {
			length, head := binary.Uvarint(rest)
			if head <= 0 || length > uint64(len(rest)-head) {
				return
			}
			end := head + int(length)
			if !yield(rest[head:end]) {
				return
			}
			rest = rest[end:]
		}
	}
}

// sequenceKey stands for a bucket's sequence in a list of keys. bbolt has no empty key.
const sequenceKey = ""

// isMetaBucket reports whether a key is MetaBucket, whose values differ between copies.
func isMetaBucket(parent bucketPath, key []byte) bool {
	return parent == topLevel && string(key) == MetaBucket
}
