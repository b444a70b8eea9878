package raftgroup

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// Group is this node's replica of one raft group.
type Group replica.Replica

func (g *Group) inner() *replica.Replica { return (*replica.Replica)(g) }

// Status returns what the replica last said of itself: some ticks old at most.
func (g *Group) Status() api.GroupStatus { return g.inner().Status() }

// Key names the group.
func (g *Group) Key() id.Group { return g.inner().Key() }
