package datadir

import "github.com/copycat-replication/copycat/id"

// Lost is a voting node that went down without leaving the cluster.
type Lost struct {
	NodeID     string `json:"node_id"`
	Name       string `json:"name,omitempty"`
	DataCenter string `json:"data_center"`
	Rack       string `json:"rack,omitempty"`
	Address    string `json:"address,omitempty"`
	Version    uint32 `json:"version,omitempty"` // as in gossip; 0: unknown
}

// LostNode returns a node's entry in Lost, or the zero value.
func (i Identity) LostNode(node id.Node) Lost {
	for _, l := range i.Lost {
		if l.NodeID == node.String() {
			return l
		}
	}
	return Lost{}
}
