package shardedpb

import (
	"slices"

	"github.com/copycat-replication/copycat/structures/internal/kvpb"
)

// FreesSpace reports whether the command adds no data.
func (c *Command) FreesSpace() bool {
	return c.GetChunk() == nil && !slices.ContainsFunc(c.GetWrite().GetWrites(), (*kvpb.Write).Adds)
}

// FreesSpace is true: the map is small, and a server must be in it before it can delete keys.
func (*Map) FreesSpace() bool { return true }
