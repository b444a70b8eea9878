package remote

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/ports"
)

// Join starts one node, with one structure, while the others are started elsewhere. It returns when the
// structure has a leader and its voters. The load's Consumer of that node is told what is applied there.
//
// The system's Leader has to name this node while it leads; at other times it may fail.
type Join func(ctx context.Context, place *Place, l *load.Load) (load.System, error)

// Handover is a system that does not bring the lead to Place.LeaderCenter by itself.
type Handover interface {
	// HandOver asks this node, which leads, to let another one lead. It need not wait for that.
	HandOver(ctx context.Context, to int) error
}

// Place is where a node stands in its cluster.
type Place struct {
	Self  int    // among Nodes
	Dir   string // its own, and empty
	Nodes []Node
	// LeaderCenter is the data center that is to lead; empty: any.
	LeaderCenter string
}

// Node is what all know of each node.
type Node struct {
	Name   string
	Center string // empty: all are on one LAN
	// Both are on one host. Main takes TCP, and Side TCP and UDP.
	Main, Side ports.Endpoint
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

// OnLoopback finds addresses for nodes with nothing between them, and notes those in dir.
func OnLoopback(dir string, n int) ([]Node, error) {
	at, err := ports.Keep(dir, 2*n)
	if err != nil {
		return nil, err
	}
	nodes := make([]Node, n)
	for i := range nodes {
		nodes[i] = Node{Name: fmt.Sprintf("node%d", i), Main: at[i], Side: at[n+i]}
	}
	return nodes, nil
}
