// Package nodestatus is the protocol between a running node and the command
// copycat: JSON over HTTP, on a socket in the node's data directory that only
// its owner may open.
//
// operations.go lists the requests. To a remote command, ServeConn serves the same protocol.
//
// The socket is DIR/status.sock. Where that path is too long for a socket's name (some
// 100 bytes, by the operating system), DIR/status.addr holds a shorter one: on Linux an alias in /proc, and elsewhere
// that of a socket in the directory for temporary files, or in /tmp if that is too long too.
// Fields are only added; Version grows when one changes its meaning.
package nodestatus

import (
	"errors"
	"time"

	"github.com/copycat-replication/copycat/internal/observe/condition"
)

// Version is that of the answer.
const Version = 1

// ErrNotRunning says that no node serves a data directory.
var ErrNotRunning = errors.New("no node runs on this data directory")

// Status is what a node knows of itself, of the others, and of its replicas.
type Status struct {
	Version      int                   `json:"version"`
	NodeID       string                `json:"node_id"`
	ClusterID    string                `json:"cluster_id"`
	Incarnation  uint64                `json:"incarnation"`
	Address      string                `json:"address"`
	Gossip       string                `json:"gossip_address"`
	DialsOut     bool                  `json:"dials_out,omitempty"`
	DataDir      string                `json:"data_dir"`
	Name         string                `json:"name,omitempty"`
	DataCenter   string                `json:"data_center"`
	Rack         string                `json:"rack"`
	Starting     string                `json:"starting,omitempty"` // what a node that already answers still waits for
	Conditions   []condition.Condition `json:"conditions,omitempty"`
	Storage      string                `json:"storage_error,omitempty"`
	WrongCluster string                `json:"wrong_cluster,omitempty"` // of a peer that the node is to contact
	Leaving      bool                  `json:"leaving,omitempty"`
	LeaveWaits   string                `json:"leave_waits,omitempty"`
	Nodes        []Node                `json:"nodes"`
	Structures   []Structure           `json:"structures"`
	SetAside     []Kept                `json:"set_aside,omitempty"`  // replicas whose log is damaged
	Superseded   []Kept                `json:"superseded,omitempty"` // replicas of groups that were rebuilt elsewhere

	Archive *Archive `json:"archive,omitempty"`
}

// Archive is the state of the cluster's continuous backup.
type Archive struct {
	Lag      float64 `json:"lag_seconds"`
	Archiver string  `json:"archiver,omitempty"` // the node that writes it
}

// Kept is a replica that is on the node's disk and not used.
type Kept struct {
	ID          string `json:"id"` // empty: what is left does not tell
	Incarnation string `json:"incarnation,omitempty"`
	Replica     uint64 `json:"replica,omitempty"`
	Why         string `json:"why,omitempty"`
}

// Record is what the catalog says of a structure: all zero if it knows of none.
type Record struct {
	Birth    uint64 `json:"birth"`
	Recovery uint32 `json:"recovery,omitempty"`
	Deleted  uint64 `json:"deleted,omitempty"` // index of the deletion
	Follows  uint64 `json:"follows,omitempty"` // birth of the deleted incarnation before
}

// Holdings is what the nodes say of their replicas of a structure.
type Holdings struct {
	Record Record    `json:"record"`
	Nodes  []Holding `json:"nodes"`
}

// Holding is the answer of one node.
type Holding struct {
	NodeID string `json:"node_id"`
	Life   string `json:"life,omitempty"`  // of the replica that it uses, or that has stopped; empty: it has none
	Error  string `json:"error,omitempty"` // it did not answer
	Runs   bool   `json:"runs,omitempty"`  // despite Error
}

// Health says whether every structure with a replica on the node could do without a node.
type Health struct {
	Healthy    bool                  `json:"healthy"`
	Left       []Lack                `json:"left,omitempty"`
	Conditions []condition.Condition `json:"conditions,omitempty"` // the critical ones
	// Starting is Status.Starting.
	Starting string `json:"starting,omitempty"`
	// Waits is what the node waits for besides Left and Conditions.
	Waits string `json:"waits,omitempty"`
}

// Lack is a structure that could not.
type Lack struct {
	ID      string `json:"id"`
	Name    string `json:"name,omitempty"`
	Catalog bool   `json:"catalog,omitempty"`
	Role    string `json:"role"`  // of the replica on the node
	Lacks   string `json:"lacks"` // for people
}

// Node is one node as gossip sees it.
type Node struct {
	NodeID     string    `json:"node_id"`
	Address    string    `json:"address"`
	Gossip     string    `json:"gossip_address"`
	Name       string    `json:"name,omitempty"`
	DataCenter string    `json:"data_center"`
	Rack       string    `json:"rack"`
	Alive      bool      `json:"alive"`
	Leaving    bool      `json:"leaving,omitempty"`
	NonVoting  bool      `json:"non_voting,omitempty"`
	DialsOut   bool      `json:"dials_out,omitempty"`
	Drained    bool      `json:"drained,omitempty"`
	Since      time.Time `json:"since"` // when alive changed last
	// Level is its feature level, or nil if that is unknown.
	Level *uint32 `json:"feature_level,omitempty"`
	// Silent: it answers on neither port, although gossip has not declared it dead yet.
	Silent bool `json:"silent,omitempty"`
	// LacksBBR: writes to it wait for TCP's congestion window, and the reporting node's host refuses BBR.
	LacksBBR bool `json:"lacks_bbr,omitempty"`
}

// Structure is the node's replica of one data structure.
type Structure struct {
	ID               string   `json:"id"`
	Name             string   `json:"name,omitempty"`
	Kind             string   `json:"kind,omitempty"`
	Parent           string   `json:"parent,omitempty"`
	Incarnation      string   `json:"incarnation"`
	Catalog          bool     `json:"catalog,omitempty"`
	Replica          uint64   `json:"replica"`
	Role             string   `json:"role"`
	Interactive      bool     `json:"interactive"`
	Leader           string   `json:"leader,omitempty"`
	LeaderName       string   `json:"leader_name,omitempty"`
	LeaderDataCenter string   `json:"leader_data_center,omitempty"`
	Term             uint64   `json:"term"`
	Commit           uint64   `json:"commit"`
	Applied          uint64   `json:"applied"`
	Lag              uint64   `json:"lag"`
	Commits          uint64   `json:"commits"`
	Snapshot         uint64   `json:"snapshot"`
	Sessions         int      `json:"sessions"`
	Backlog          uint64   `json:"backlog,omitempty"` // changes that the slowest subscriber on the node has yet to apply
	QuorumLost       bool     `json:"quorum_lost,omitempty"`
	Joint            bool     `json:"joint,omitempty"`
	Deleted          bool     `json:"deleted,omitempty"`
	Members          []Member `json:"members"`
	LastError        string   `json:"last_error,omitempty"`
	Quiet            bool     `json:"quiet,omitempty"`
	Wished           int      `json:"wished_voters,omitempty"`
	Waits            string   `json:"waits,omitempty"` // at the leader: why the replicas are not where they should be
	Key              uint32   `json:"key,omitempty"`   // of an encrypted structure
	OldKeys          []uint32 `json:"old_keys,omitempty"`
	OldKeysOn        []string `json:"old_keys_on,omitempty"`

	ReadDelay time.Duration `json:"read_delay_ns,omitempty"`
	// VoterDataCenters is the list of copycat.WithVoterDataCenters. Waits says why it is not met.
	VoterDataCenters []string `json:"voter_data_centers,omitempty"`

	// NeedsSite is the other of two data centers, if there is no majority without it. The command derives it.
	NeedsSite string `json:"-"`
	// SiteWaits says that the node waits for the other data center after its restart. The command derives it too.
	SiteWaits bool `json:"-"`
}

// Member is one replica of a structure's group.
type Member struct {
	Replica    uint64  `json:"replica"`
	NodeID     string  `json:"node_id"`
	NodeName   string  `json:"node_name,omitempty"`
	DataCenter string  `json:"data_center,omitempty"`
	Voter      bool    `json:"voter"`
	Leader     bool    `json:"leader,omitempty"`
	Alive      bool    `json:"alive"`
	Lag        *uint64 `json:"lag,omitempty"` // entries behind the leader's commit; absent: only the leader knows
	// Of a member of which the leader does not hear: for how many seconds it has not,
	// after how many it is given up (absent: it is not to be, or is, which lost says),
	// and what comes of it then, for people.
	Missing    float64 `json:"missing_seconds,omitempty"`
	ReplacedIn float64 `json:"replaced_in_seconds,omitempty"`
	Lost       bool    `json:"lost,omitempty"`
	Fate       string  `json:"fate,omitempty"`
}

// Text returns the text of an error, or nothing for nil.
func Text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// Removal is what the live nodes know of a node that is gone.
type Removal struct {
	Listed     int      `json:"listed"`              // replicas that list it as a member
	Leaderless int      `json:"leaderless"`          // of those, how many know no leader
	Unreached  []string `json:"unreached,omitempty"` // the nodes whose confirmation is missing, and why
	// FewestVoters is the smallest number of voters that a group in which it votes will have without it.
	// It is zero if there is no such group with a quorum.
	FewestVoters int `json:"fewest_voters,omitempty"`
	// SiteWaits says that a node waits for the other site after its restart, and will go on waiting after this removal.
	SiteWaits bool `json:"site_waits,omitempty"`
}
