package api

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/snapshot"
)

// Role is what a replica does in its group at present.
type Role string

// The roles of a replica.
const (
	RoleStarting         Role = "starting"             // it has made no step yet
	RolePrepared         Role = "prepared"             // the creation of its group is not decided
	RoleAwaitingSnapshot Role = "waiting for snapshot" // it cannot start without the file
	RoleLearner          Role = "learner"
	RoleFollower         Role = "follower"
	RoleCandidate        Role = "candidate"
	RoleLeader           Role = "leader"
	RoleStopped          Role = "stopped"   // it has failed
	RoleSetAside         Role = "set aside" // its log is corrupt: it is kept, and not used
)

// GroupStatus is what a replica knows of itself and its group.
type GroupStatus struct {
	Group         id.Group
	Replica       id.Replica
	Role          Role
	IsLeader      bool
	Voter         bool
	Failed        bool
	Term          uint64
	Leader        id.Replica // 0: none known
	LeaderNode    id.Node
	Voters        map[id.Replica]id.Node
	Learners      map[id.Replica]id.Node
	Joint         bool
	Outgoing      map[id.Replica]id.Node // while Joint: the voters before the change
	Match         map[id.Replica]uint64  // at the leader: up to where each member has the log; else nil
	Missing       map[id.Replica]Missing // at the leader: of whom it does not hear
	Commit        uint64                 // raft index
	Applied       uint64                 // raft index
	Commits       uint64                 // N
	Snapshot      snapshot.Ref
	Bytes         int64 // of the newest snapshot and the log after it
	FeatureLevel  uint32
	Sessions      int
	EndedSessions int // that are remembered
	Subscriptions int
	Orphaned      bool // an earlier process of this node had a subscription, and this one has none yet
	DiskFull      bool
	Leaderless    bool          // no leader is known, a learner has not heard of its leader for long, or the disk is full
	QuorumLost    bool          // no leader has been known for several election time-outs
	Deleted       bool          // the structure has ended; the replica waits to be removed
	LeaseTTL      time.Duration // if Deleted: the longest TTL that an owner may still rely on
	Options       Options
	Quiet         bool      // the replica is quiesced
	Clock         time.Time // leader's clock as of the last applied entry
	LastError     error
	SnapshotError error            // why it lacks a snapshot that it has tried to fetch; nil: it does not
	Divergence    *DivergenceError // nil: no copies are known to disagree
	Keys          *KeyStatus       // nil: the structure is not encrypted
	// Uncompacted says why no snapshot replaces a log that has grown far past its threshold, or is nil.
	Uncompacted error
	// Waits says, at the leader and for people, why the membership is not as
	// desired. Empty: it is. On a node that leaves, it is what the leader has said.
	// See Host.Groups for what it says where no leader is known.
	Waits string
	// StandbyBehind is, at the leader, when it committed the oldest entry that one of two sites lacks. Zero: none does.
	StandbyBehind time.Time
}

// Missing says what a leader knows of a member that it does not hear of.
type Missing struct {
	// Since is when the leader began to miss it, by the host's clock. A new leader
	// begins anew.
	Since time.Time
	// GiveUp is when the member is given up if nobody hears of it until then: a
	// voter is replaced, a learner removed. Zero: it is given up already (Lost), or
	// will not be, since its node lives.
	GiveUp time.Time
	Lost   bool
	// Fate says, for people, what comes of it where the time alone does not:
	// "no node can take its place".
	Fate string
}
