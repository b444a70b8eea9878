package datadir

// Peer is what a node has recorded of another voting node. Package roster has the rules.
type Peer struct {
	NodeID     string `json:"node_id"`
	Name       string `json:"name,omitempty"`
	DataCenter string `json:"data_center"`
	Rack       string `json:"rack,omitempty"`
	Address    string `json:"address,omitempty"`
	Version    uint32 `json:"version,omitempty"` // as in gossip; 0: unknown
	// Incarnation is the peer's number of starts. Of two records, the one with the higher number is newer.
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Returns counts the removals that the peer has revoked in this incarnation. It orders records of one incarnation.
	Returns uint64 `json:"returns,omitempty"`
	// Down is when the peer went down, in Unix seconds. It is zero until the outage has outlasted a restart.
	Down int64 `json:"down,omitempty"`
	// Gone says that the peer has left, was removed, or no longer votes. The record stays to tell the nodes that missed that.
	Gone bool `json:"gone,omitempty"`
	// Unused says that the peer is down, and that all live voting nodes have confirmed that it is in no group.
	Unused bool `json:"unused,omitempty"`
	// Outdated says that the peer's site has confirmed a copy of every structure since this incarnation stopped.
	Outdated bool `json:"outdated,omitempty"`
	// Replaced says that this node no longer needs the peer. The record stays so that an old copy does not revive it.
	Replaced bool `json:"replaced,omitempty"`
}
