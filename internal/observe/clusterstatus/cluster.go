package clusterstatus

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/text/reason"
)

// Version is the major version of Cluster's JSON.
const Version = 1

// Cluster is the status of a cluster as seen from one node.
type Cluster struct {
	Version     int          `json:"version"`
	ClusterID   string       `json:"cluster_id"`
	SeenFrom    string       `json:"seen_from"`
	At          time.Time    `json:"at"`
	Health      Health       `json:"health"`
	Cause       *Cause       `json:"cause,omitempty"`
	Totals      Totals       `json:"totals"`
	Standby     *Standby     `json:"standby,omitempty"`
	Keys        *Keys        `json:"keys"`
	Upgrade     *Upgrade     `json:"upgrade,omitempty"`
	DataCenters []DataCenter `json:"data_centers"`
	Links       []Link       `json:"links"`
	Nodes       []Node       `json:"nodes"`
	Conditions  []Condition  `json:"conditions"`
	Events      []Event      `json:"events"`
	// Structures starts at Offset among the Matched structures that a Query selects.
	Matched    int         `json:"matched"`
	Offset     int         `json:"offset"`
	Structures []Structure `json:"structures"`
}

// Health sums up a cluster.
type Health string

// The values of Health. The last two are also the severities of conditions.
const (
	Healthy  Health = "healthy"
	Warning  Health = condition.Warning
	Critical Health = condition.Critical
)

// Totals counts structures, including the catalog.
type Totals struct {
	Structures  int `json:"structures"`
	Degraded    int `json:"degraded"`
	Unavailable int `json:"unavailable"` // NoLeader or NoQuorum
}

// DataCenter says what the loss of all nodes in a data center would do.
type DataCenter struct {
	Name string `json:"name"`
	// Stops counts the structures that have a quorum now and would lose it, including the catalog.
	Stops        int  `json:"stops"`
	StopsCatalog bool `json:"stops_catalog"`
}

// Link is the median round-trip time between the nodes of two data centers, or within one.
type Link struct {
	From   string  `json:"from"`
	To     string  `json:"to"`
	Millis float64 `json:"rtt_ms"`
}

// NodeState says whether a node answered.
type NodeState string

// The values of NodeState.
const (
	Up          NodeState = "up"
	Unreachable NodeState = "unreachable"
	Offline     NodeState = "offline" // down, but it has no vote
)

// Node is a member of the cluster. Of one that has long been gone, only the ID may be known.
type Node struct {
	ID         string      `json:"id"`
	Name       string      `json:"name"`
	DataCenter string      `json:"data_center"`
	Rack       string      `json:"rack"`
	Address    string      `json:"address"`
	State      NodeState   `json:"state"`
	Reason     string      `json:"reason,omitempty"` // why it is not Up
	ReasonCode reason.Code `json:"reason_code,omitempty"`
	Leaving    bool        `json:"leaving,omitempty"`
	NonVoting  bool        `json:"non_voting,omitempty"`
	DialsOut   bool        `json:"dials_out,omitempty"` // it has no Address
	Drained    bool        `json:"drained,omitempty"`
	Replicas   int         `json:"replicas"`
	Leaders    int         `json:"leaders"`
	Millis     float64     `json:"rtt_ms,omitempty"`        // from Cluster.SeenFrom
	Level      *uint32     `json:"feature_level,omitempty"` // the last known one
	Version    string      `json:"version,omitempty"`       // the release, if the node has reported it; up to 0.13, the module's version
	Vitals

	GossipAddress string `json:"-"` // empty once gossip has forgotten the node
}

// mayVote reports whether the node runs, and can take the votes of another.
func (n Node) mayVote() bool {
	isWithdrawn := n.NonVoting || n.Leaving || n.Drained
	return !isWithdrawn && !n.IsDown()
}

// IsDown reports whether the node answers on neither port.
func (n Node) IsDown() bool { return n.ReasonCode == reason.NodeDown }

// Vitals are what an operator watches on each node. A node that is down reports none.
type Vitals struct {
	FreeBytes         uint64    `json:"free_bytes,omitempty"` // on the disk of its data directory; at least 1 if it is known
	CertificateExpiry time.Time `json:"certificate_expiry,omitzero"`
	// LastBackup is when the last good backup through this node began, or when the archive was last current.
	LastBackup time.Time `json:"last_backup,omitzero"`
}

// StructureState says whether a structure can commit.
type StructureState string

// The values of StructureState.
const (
	Available StructureState = "available"
	Degraded  StructureState = "degraded" // it commits, but a voter is down, or the loss of a site has left it one voter
	NoLeader  StructureState = "no leader"
	NoQuorum  StructureState = "no quorum"
)

// Structure is a Raft group, as its best-informed replica sees it.
type Structure struct {
	ID       string         `json:"id"`
	Name     string         `json:"name,omitempty"`
	Kind     string         `json:"kind,omitempty"`
	Parent   string         `json:"parent,omitempty"` // the store of a shard
	Store    *Store         `json:"store,omitempty"`
	Bytes    int64          `json:"bytes,omitempty"` // of the snapshot and the log after it; 0: unknown
	Catalog  bool           `json:"catalog,omitempty"`
	State    StructureState `json:"state"`
	Leader   string         `json:"leader,omitempty"`
	Members  []Member       `json:"members"`
	Commits  uint64         `json:"commits"`
	Lag      *uint64        `json:"lag"` // of the slowest live member; nil unless the leader reported
	Quiesced bool           `json:"quiesced,omitempty"`
	Inferred bool           `json:"inferred,omitempty"` // no replica reported: Members is a hint, Commits unknown
	Waits    string         `json:"waits,omitempty"`
	Level    *uint32        `json:"feature_level,omitempty"` // nil if no replica has reported it
	// VoterDataCenters is the order of preference for the voters, if it has one. Waits says why that is not met.
	VoterDataCenters []string `json:"voter_data_centers,omitempty"`
	// DependsOn lists the data centers whose loss would cost the quorum.
	DependsOn []string `json:"depends_on,omitempty"`
	// Keys are those that it needs, a store with its shards. With KeysUnknown it may need others.
	Keys        []uint32 `json:"keys,omitempty"`
	KeysUnknown bool     `json:"keys_unknown,omitempty"`
	// StandbyLag is in seconds, and nil unless the leader has reported it. NoStandby says why the standby site has no copy.
	StandbyLag *float64 `json:"standby_lag_seconds,omitempty"`
	NoStandby  string   `json:"no_standby,omitempty"`
	// StandbyMissing says that it should have a copy in both sites, and has members in only one. It then has no lag.
	StandbyMissing bool `json:"standby_missing,omitempty"`

	pinned []string // the only data centers in which it may have voters
}

// Member is a replica in a group's configuration. It is a learner unless it is Voter or Outgoing.
type Member struct {
	Replica  id.Replica `json:"-"`
	Node     string     `json:"node"`
	Voter    bool       `json:"voter,omitempty"`
	Outgoing bool       `json:"outgoing,omitempty"` // it votes in the old half of a joint configuration
	Leader   bool       `json:"-"`
	Down     bool       `json:"down,omitempty"`
	Lag      uint64     `json:"lag,omitempty"` // log entries behind the leader's commit index
	// GiveUp and Lost are those of api.Missing.
	GiveUp time.Time `json:"-"`
	Lost   bool      `json:"-"`
}
