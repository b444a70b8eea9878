package shard

import (
	"math"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// EndPoint is above every key's point.
const EndPoint uint64 = 1 << 63

// Tag returns the text between the key's first "{" and the next "}". If there is none, it returns the key.
func Tag(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
		return tag
	}
	return key
}

// Point returns the hash that places a key. It is part of the stored format, as is [Owner].
func Point(key string) uint64 { return xxhash.Sum64String(Tag(key)) >> 1 }

// Owner returns which of n shards holds a point.
func Owner(point uint64, n uint32) uint32 {
	owner, _ := jump(point, n)
	return owner
}

// Successor returns the shard that takes a point from the given one as the store grows.
func Successor(point uint64, from uint32) uint32 {
	_, next := jump(point, from+1)
	return next
}

// jump is jump consistent hashing in integer arithmetic. The point seeds an increasing sequence of shards
// that includes shard i with probability 1/(i+1). The results are its last element below n and the next one.
func jump(point uint64, n uint32) (last, next uint32) {
	for next < n {
		point = point*6364136223846793005 + 1442695040888963407
		last, next = next, uint32(min(uint64(next+1)<<31/(point>>33+1), math.MaxUint32))
	}
	return last, next
}
