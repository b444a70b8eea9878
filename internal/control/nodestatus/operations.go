package nodestatus

import (
	"net/http"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// The operations whose requests are in the URL. The error is errors.ErrUnsupported if the node is too old for one.
var (
	// GetStatus is for Ask.
	GetStatus = Operation[struct{}, Status]{"/status", http.MethodGet, noQuery}
	// GetCluster has the node survey its cluster, and returns all structures.
	GetCluster = Operation[struct{}, clusterstatus.Cluster]{"/cluster", http.MethodGet, noQuery}
	// GetHealth waits for the node's structures to be healthy for so long, and for maxHealthPatience at most.
	GetHealth = Operation[time.Duration, Health]{"/health", http.MethodGet, healthQuery}
	// GetHoldings returns what the nodes say of their replicas of a structure, and what the catalog says of it, as of now.
	GetHoldings = Operation[id.Structure, Holdings]{"/holdings", http.MethodGet, structureQuery}
	// GetSurvey is GetHoldings without the catalog: the node asks all live nodes, and the record stays zero.
	GetSurvey = Operation[id.Structure, Holdings]{"/survey", http.MethodGet, structureQuery}
	// ResolveStructure reads a structure's name or ID.
	ResolveStructure = Operation[string, Named]{"/resolve/structure", http.MethodGet, textQuery("text")}
	// ResolveNode reads a node's name or ID.
	ResolveNode = Operation[string, Named]{"/resolve/node", http.MethodGet, textQuery("text")}
	// ResolveRemoval is ResolveNode for a removal, where a name means a node that is down or gone.
	ResolveRemoval = Operation[string, RemovalTarget]{"/resolve/removal", http.MethodGet, textQuery("text")}
	// GetRemoval says what is left of another node. It changes nothing, and fails if that node is alive or unknown.
	GetRemoval = Operation[string, Removal]{"/removal", http.MethodGet, textQuery("node")}
	// RemoveNode is GetRemoval, and also has all live nodes record the removal.
	RemoveNode = Operation[string, Removal]{"/removal", http.MethodPost, textQuery("node")}
	// Forget gives up a structure of which no replica is left.
	Forget = Operation[Lost, struct{}]{"/forget", http.MethodPost, lostQuery}
	// Leave has the node leave its cluster and shut down. If that takes longer than requested, or the context ends,
	// the node stays with the replicas that have not moved yet.
	Leave = Operation[time.Duration, struct{}]{"/leave", http.MethodPost, leaveQuery}
	// RecordBackup tells the node that a backup that began at this time is verified and stored.
	RecordBackup = Operation[time.Time, struct{}]{"/backup/done", http.MethodPost, beganQuery}
)

// The operations whose requests are in the body.
var (
	// Locate finds the present incarnation of a structure.
	Locate = Operation[id.Structure, Location]{Path: "/locate"}
	// Tail reads committed entries.
	Tail = Operation[TailRequest, TailAnswer]{Path: "/tail"}
	// Propose commits one change in a session of its own, on a node that has a replica. After an error the
	// outcome is unknown.
	Propose = Operation[Proposal, Proposed]{Path: "/propose"}
	// StoreSnapshot passes a part of a snapshot to a node with a replica, and returns that node.
	StoreSnapshot = Operation[SnapshotPart, id.Node]{Path: "/store-snapshot"}
	// Alter changes a structure's options.
	Alter = Operation[Alteration, struct{}]{Path: "/alter"}
	// AlterVoterList is Alter for a request with VoterDataCenters. Only the command of release 0.15 uses this path.
	AlterVoterList = Operation[Alteration, struct{}]{Path: "/alter/voter-list"}
	// GetNearest returns copycat.NearestDataCenters of the node.
	GetNearest = Operation[struct{}, []string]{Path: "/nearest"}
	// Create creates a ready-made structure from its empty state.
	Create = Operation[Creation, struct{}]{Path: "/create"}
	// Drop deletes a structure. It refuses a shard whose store exists.
	Drop = Operation[DropRequest, struct{}]{Path: "/drop"}
	// AwaitArchived waits briefly until the cluster's archive holds all writes so far, and reports whether it does.
	AwaitArchived = Operation[struct{}, bool]{Path: "/archive/await"}
	// EndArchive tells all nodes that archiving has ended.
	EndArchive = Operation[struct{}, struct{}]{Path: "/archive/end"}
	// MoveLeader returns when the node leads the structure.
	MoveLeader = Operation[LeaderMove, struct{}]{Path: "/move-leader"}
	// Drain drains nodes or undoes that, and says what still depends on them. It may be repeated.
	Drain = Operation[DrainRequest, []Drained]{Path: "/drain"}
	// Primary returns the primary data center, after changing it if the request says so.
	Primary = Operation[PrimaryRequest, PrimaryAnswer]{Path: "/primary"}
	// ChangeUpgrade finalizes the upgrade, or begins or ends a hold.
	ChangeUpgrade = Operation[UpgradeChange, struct{}]{Path: "/upgrade"}
)

// The streams.
const (
	// Backup answers with a backup, which the caller must verify.
	Backup Stream[BackupRequest] = "/backup"
	// Restore restores one structure from the backup that follows the request.
	Restore Stream[RestoreRequest] = "/restore"
	// Replace is Restore in place of a structure that exists. Its answer is copycat.BackupInfo.Shortfall.
	Replace Stream[RestoreRequest] = "/replace"
	// Export answers with a group's snapshot and log.
	Export Stream[ExportRequest] = "/export"
)

// Named is an ID with its name and kind, as far as they are known. A mistyped name is no failure of the node,
// so the answer carries the refusal.
type Named struct {
	ID      string  `json:"id"`
	Name    string  `json:"name,omitempty"`
	Kind    string  `json:"kind,omitempty"`
	Refusal Refusal `json:"refusal,omitempty"`
	// Unconfirmed says that the name may exist despite the refusal, because the catalog has not answered.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// RemovalTarget is the node that a removal means.
type RemovalTarget struct {
	Node id.Node `json:"node"`
	// IsFormer says that the node has already been removed or replaced, or has left. It comes with a Refusal
	// if another node runs under its name.
	IsFormer bool `json:"former,omitempty"`
	// Replaces is a former node of the same name, if no node with that name runs.
	Replaces id.Node `json:"replaces,omitzero"`
	Refusal  Refusal `json:"refusal,omitempty"`
}

// Lost names a structure, and the index of its creation.
type Lost struct {
	Structure id.Structure
	Birth     uint64
}

// Location says where an incarnation of a structure is.
type Location struct {
	Cluster id.Cluster `json:"cluster"`
	Group   id.Group   `json:"group"`
	Nodes   []id.Node  `json:"nodes"` // hints
	Level   uint32     `json:"level"` // the feature level that is final, and that all live nodes support

	MaxProposalBytes int `json:"max_proposal_bytes,omitzero"` // of the node that has answered
}

// TailWait is short enough for a client to notice a dead node.
const TailWait = 5 * time.Second

// TailRequest asks for the entries after an index.
type TailRequest struct {
	Location
	After uint64 `json:"after"`
	// Wait asks for no entries. The answer comes when there are some, when the log time has passed a Deadline
	// that is not zero, or after TailWait.
	Wait     bool      `json:"wait"`
	Deadline time.Time `json:"deadline"`
}

// TailAnswer is raftgroup.Tail.
type TailAnswer struct {
	Index     uint64    `json:"index"`
	Time      time.Time `json:"time"`
	Entries   [][]byte  `json:"entries"`
	Compacted bool      `json:"compacted"`
}

// Proposal is a change. Without one, the session's own entries advance the log time.
type Proposal struct {
	Location
	Change  []byte `json:"change"`
	Freeing bool   `json:"freeing"` // it may use the disk reserve

	// An encrypted change is bound to its session, so it takes two requests. The first has no change and asks to
	// hold a session open. The second names that session.
	Encrypted bool  `json:"encrypted,omitempty"`
	Hold      bool  `json:"hold,omitempty"`
	In        *Held `json:"in,omitempty"`

	Lease   *Lease `json:"lease,omitempty"`
	Require uint32 `json:"require,omitempty"` // a feature level to raise the structure to

	// Probe has a node refuse the proposal unless its disk answers, so that another node can take it.
	Probe bool `json:"probe,omitempty"`
}

// SnapshotPart is the next part of a snapshot that a command has produced from its copy.
type SnapshotPart struct {
	Location
	Index  uint64  `json:"index"`
	Upload string  `json:"upload"`        // random, and the same in all parts
	Node   id.Node `json:"node,omitzero"` // that has taken the first part; zero in that part
	Data   []byte  `json:"data"`
	Last   bool    `json:"last"`
}

// Restarted refuses a Lease while the sessions that the node held for commands before its restart run out their TTLs.
const Restarted Refusal = "the node has restarted, and an earlier command may still hold the lock"

// MaxLeaseTTL also bounds how long a node that stops waits for a command.
const MaxLeaseTTL = time.Minute

// Lease makes a Proposal a step of a session that lasts while the command renews it. Without In, the step opens
// the session. With In, it commits the change, or else renews or ends the session.
type Lease struct {
	TTL  time.Duration `json:"ttl_ns,omitempty"`
	Wait time.Duration `json:"wait_ns,omitempty"` // delays the answer to a renewal, unless the session is ending
	End  bool          `json:"end,omitempty"`
}

// Held is a session that waits for one encrypted change, or that of a Lease.
type Held struct {
	Node    id.Node `json:"node"`
	Session uint64  `json:"session"`
}

// Proposed has the entry of a change, or why it will never commit.
type Proposed struct {
	Index   uint64  `json:"index"`
	Refusal Refusal `json:"refusal"`
	Held    *Held   `json:"held,omitempty"`
	// Valid is how long a renewed session lasts at least, counted from before the request.
	Valid time.Duration `json:"valid_ns,omitempty"`
}

// Alteration has the options to change. Nil keeps one.
type Alteration struct {
	Structure   id.Structure `json:"structure"`
	Name        string       `json:"name,omitempty"` // the structure's, if known
	Voters      *int         `json:"voters,omitempty"`
	DataCenters *int         `json:"data_centers,omitempty"`
	Learners    *int         `json:"learners_per_data_center,omitempty"`
	Pinned      *[]string    `json:"pinned_data_centers,omitempty"`
	Preferred   *string      `json:"preferred_data_center,omitempty"`

	ReadDelay *time.Duration `json:"read_delay_ns,omitempty"`

	VoterDataCenters *[]string `json:"voter_data_centers,omitempty"`
}

// RepeatAlter ends the error of an alteration that may have taken effect in part.
const RepeatAlter = "the change may have reached the structure, or only some shards of a sharded store: repeat it"

// Creation has a new structure's label and first snapshot.
type Creation struct {
	Name     string `json:"name"`
	Kind     string `json:"kind"`
	Snapshot []byte `json:"snapshot"`
	// MayExist accepts a structure that exists. It gets the snapshot only if it has no state yet.
	MayExist bool `json:"may_exist,omitempty"`
}

// DropRequest names the structure to delete.
type DropRequest struct {
	Structure id.Structure `json:"structure"`
	Name      string       `json:"name,omitempty"` // if known
}

// LeaderMove names the node that is to lead.
type LeaderMove struct {
	Structure id.Structure `json:"structure"`
	To        id.Node      `json:"to"`
}

// PrimaryRequest names the new primary data center. Nil keeps it, and the empty name means none.
type PrimaryRequest struct {
	Set *string `json:"set,omitempty"`
}

// PrimaryAnswer has the primary data center, if there is one.
type PrimaryAnswer struct {
	DataCenter string `json:"data_center"`
}

// UpgradeChange ends a hold unless Finalize or Hold is set.
type UpgradeChange struct {
	Finalize bool          `json:"finalize,omitempty"`
	Hold     bool          `json:"hold,omitempty"`
	Patience time.Duration `json:"patience_ns,omitempty"` // after which the answer says what is missing
}

// DrainRequest selects a data center, a node, or else the node that gets it.
type DrainRequest struct {
	DataCenter string  `json:"data_center"`
	Node       id.Node `json:"node,omitzero"`
	Undo       bool    `json:"undo"`
}

// Drained is the state of one selected node.
type Drained struct {
	NodeID  string `json:"node_id"`
	Name    string `json:"name,omitempty"`
	Drained bool   `json:"drained"`
	Leads   int    `json:"leads"`           // structures
	Needed  int    `json:"needed"`          // structures with a voter here that have no quorum without the drained nodes
	Error   string `json:"error,omitempty"` // the node has not confirmed the request
	// Lacking are other nodes that seem alive, and have not confirmed that their voters work.
	Lacking []id.Node `json:"lacking,omitempty"`
}

// ExportRequest asks for the export of a group.
type ExportRequest struct {
	Location
	Patience time.Duration `json:"patience"` // for a quorum
}

// BackupRequest is copycat.BackupOptions.
type BackupRequest struct {
	Structures      []id.Structure `json:"structures"`
	Exclude         []id.Structure `json:"exclude"`
	QuorumTimeout   time.Duration  `json:"quorum_timeout"`
	Names           []string       `json:"names"`
	AllowIncomplete bool           `json:"allow_incomplete"`
}

// RestoreRequest has the arguments of copycat.RestoreStructure. The backup follows it in the body.
type RestoreRequest struct {
	Structures       []id.Structure `json:"structures"`
	As               id.Structure   `json:"as"`
	Names            []string       `json:"names"`
	AllowIncomplete  bool           `json:"allow_incomplete"`
	AllowFewerVoters bool           `json:"allow_fewer_voters,omitempty"`
}
