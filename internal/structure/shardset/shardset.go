// Package shardset lets a node treat a sharded store as one structure, without opening it. A store is a
// shard map and up to 128 shards, each a Raft group. The package recognizes these groups by their exports,
// finds the shards of a map, and checks that copies taken at different moments hold every key.
//
// # Finding the shards
//
// A shard's ID derives from the store's name, which the map's ID does not reveal. So servers record the name
// in the map. A map that was restored under an ID of unknown name records its [Alias] instead. Servers of
// feature level 1 record nothing. Their stores are resolved by a name that the caller supplies, or by
// elimination among the shards that no other map claims.
//
// # Copies taken during a move
//
// Keys only move to later shards. If the shards are copied in order, a moving key is in at least one copy,
// and the first Open after the restore drops the older one. Package sharded describes the protocol.
package shardset

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
)

const (
	// MaxShards bounds the shards of a store.
	MaxShards = 128
	// EndPoint is above every key's point.
	EndPoint uint64 = 1 << 63
)

// ErrUnknownShards is copycat.ErrUnknownShards.
var ErrUnknownShards = errors.New("cannot tell which shards belong to the sharded store: give its name, or open it once with this release")

// ShardName returns the structure name of a store's shard.
func ShardName(store string, index uint32) string { return fmt.Sprintf("%s/shard/%d", store, index) }

// ShardID returns the ID of a store's shard.
func ShardID(store string, index uint32) id.Structure {
	return id.NamedStructure(ShardName(store, index))
}

// ShardIDs returns the IDs of all shards that a store can have, by index.
func ShardIDs(store string) []id.Structure {
	ids := make([]id.Structure, MaxShards)
	for i := range ids {
		ids[i] = ShardID(store, uint32(i))
	}
	return ids
}

// Alias takes the place of a store's name in the names of its shards, if only its ID is known.
func Alias(store id.Structure) string { return "id:" + store.String() }

// Label returns the label of a structure of any kind. A shard's has its store as the parent.
func Label(name, kind string) catalog.Label {
	label := catalog.Label{Name: name, Kind: kind}
	if kind == "shard" {
		label.Parent = parent(name)
	}
	return label
}

// parent returns the ID of the store that a shard's name belongs to.
func parent(shardName string) id.Structure {
	store := shardName[:max(strings.LastIndex(shardName, "/shard/"), 0)]
	if aliased, err := id.ParseStructure(strings.TrimPrefix(store, "id:")); err == nil && Alias(aliased) == store {
		return aliased
	}
	return id.NamedStructure(store)
}

// NameOf returns the name among names that has the given ID, or "".
func NameOf(store id.Structure, names []string) string {
	for _, name := range names {
		if id.NamedStructure(name) == store {
			return name
		}
	}
	return ""
}

// Tag returns the text between the key's first "{" and the next "}". If there is none, it returns the key.
func Tag(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
		return tag
	}
	return key
}

// Point returns the hash that places a key. It is part of the stored format, as is [Jump].
func Point(key string) uint64 { return xxhash.Sum64String(Tag(key)) >> 1 }

// Jump is jump consistent hashing in integer arithmetic. The point seeds an increasing sequence of shards
// that includes shard i with probability 1/(i+1). The results are its last element below n and the next one.
func Jump(point uint64, n uint32) (last, next uint32) {
	for next < n {
		point = point*6364136223846793005 + 1442695040888963407
		last, next = next, uint32(min(uint64(next+1)<<31/(point>>33+1), math.MaxUint32))
	}
	return last, next
}

// Owner returns which of n shards holds a point.
func Owner(point uint64, n uint32) uint32 {
	owner, _ := Jump(point, n)
	return owner
}

// Successor returns the shard that takes a point from the given one as the store grows.
func Successor(point uint64, from uint32) uint32 {
	_, next := Jump(point, from+1)
	return next
}

// Released returns the point below which a source at p has dropped what it owes a destination.
func Released(p *pb.Progress, destination uint32) uint64 {
	switch {
	case destination < p.GetLayout():
		return EndPoint
	case destination == p.GetLayout():
		return p.GetPoint()
	}
	return 0
}
