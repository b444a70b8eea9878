package remote

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/ports"
)

// Join starts one node, while the others are started elsewhere. It returns when each
// structure has a leader and its voters. The load's Consumer of that node is told what is applied there.
//
// The system's Leader has to name this node while it leads; at other times it may fail.
type Join func(ctx context.Context, place *Place, l *load.Load) (load.System, error)

// Handover is a system that does not bring the lead to Place.LeaderCenter by itself.
type Handover interface {
	// HandOver asks this node, which leads a structure, to let another one lead. It need not wait for that.
	HandOver(ctx context.Context, structure, to int) error
}

// Protector is a system that can use Place.Credentials.
type Protector interface {
	// Protected reports whether the node's ports accept only nodes with the same credentials.
	Protected() bool
}

// Termed is a system that reports its Raft term.
type Termed interface {
	Term(structure int) uint64
}

// Snapshotter is a system that reports its snapshots.
type Snapshotter interface {
	// NewestSnapshot is about how many changes this node's newest snapshot covers; 0: it has none.
	NewestSnapshot(structure int) uint64
}

// Learner is a system in which a node can use a structure without having a vote in it.
type Learner interface {
	IsLearner(structure int) bool
}

// Place is where a node stands in its cluster.
type Place struct {
	Self  int    // among Nodes
	Dir   string // its own; empty unless the node is restarted
	Nodes []Node
	// LeaderCenter is the data center that is to lead; empty: any.
	LeaderCenter string
	// FirstLeader is the data center that is to lead at first, while the system remains free to move the leader.
	FirstLeader string
	// Credentials are nil if the nodes are to run without TLS and a cluster key.
	Credentials *Credentials
}

// Node is what all know of each node.
type Node struct {
	Name   string
	Center string // empty: all are on one LAN
	// Both are on one host. Main takes TCP, and Side TCP and UDP.
	Main, Side ports.Endpoint
	// More has an endpoint for each structure after the first, for systems that cannot share Main.
	More []ports.Endpoint
}

// Endpoints are those of all nodes, of which only this one listens here.
func (p *Place) Endpoints() (main, side []ports.Endpoint) {
	for i, n := range p.Nodes {
		if i != p.Self {
			n.Main.Listen, n.Side.Listen = "", ""
		}
		main, side = append(main, n.Main), append(side, n.Side)
	}
	return main, side
}

// MoreEndpoints lists Node.More by structure, then by node.
func (p *Place) MoreEndpoints() (all []ports.Endpoint) {
	for s := range p.Nodes[p.Self].More {
		for i, n := range p.Nodes {
			at := n.More[s]
			if i != p.Self {
				at.Listen = ""
			}
			all = append(all, at)
		}
	}
	return all
}

// OnLoopback finds addresses for nodes with nothing between them, and notes those in dir.
func OnLoopback(dir string, plan load.Plan) ([]Node, error) {
	n, each := plan.Nodes, 1+plan.Structures
	at, err := ports.Keep(dir, n*each)
	if err != nil {
		return nil, err
	}
	nodes := make([]Node, n)
	for i := range nodes {
		own := at[i*each:][:each]
		nodes[i] = Node{Name: fmt.Sprintf("node%d", i), Main: own[0], Side: own[1], More: own[2:]}
	}
	return nodes, nil
}
