package liveness

import (
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

const (
	// A node whose second outage comes within flapWindow is not handed any leadership for holdBack.
	flapWindow = 10 * time.Minute
	holdBack   = 5 * time.Minute
	// sameOutage is the longest gap between two reports of one outage. No leadership returns that soon.
	sameOutage = 8 * time.Second
)

// Outages remembers the nodes whose silence has cost a group its leader. It is safe for concurrent use.
type Outages struct {
	mu    sync.Mutex
	nodes []outage
}

type outage struct {
	node     id.Node
	at       time.Time // of the last report
	repeated bool
}

// Note reports that a node is out. Many groups may report the same outage.
func (o *Outages) Note(node id.Node, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.nodes = slices.DeleteFunc(o.nodes, func(x outage) bool { return now.Sub(x.at) >= flapWindow })
	i := slices.IndexFunc(o.nodes, func(x outage) bool { return x.node == node })
	if i < 0 {
		o.nodes = append(o.nodes, outage{node: node, at: now})
		return
	}
	x := &o.nodes[i]
	x.repeated = x.repeated || now.Sub(x.at) >= sameOutage
	x.at = now
}

// Current lists the nodes whose outage has just been reported.
func (o *Outages) Current(now time.Time) []id.Node {
	return o.list(func(x outage) bool { return now.Sub(x.at) < sameOutage })
}

// HeldBack lists the nodes to which no leader should transfer. They may still win an election.
func (o *Outages) HeldBack(now time.Time) []id.Node {
	return o.list(func(x outage) bool { return x.repeated && now.Sub(x.at) < holdBack })
}

func (o *Outages) list(matches func(outage) bool) (nodes []id.Node) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, x := range o.nodes {
		if matches(x) {
			nodes = append(nodes, x.node)
		}
	}
	return nodes
}
