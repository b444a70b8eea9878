package copycat

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/health"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// Status is what a node knows of itself, of the others, and of its replicas.
type Status struct {
	NodeID      string
	NodeName    string // see Config.NodeName
	ClusterID   string
	Incarnation uint64 // how often this data directory was started
	// CopyCatAddress and GossipAddress are host:port, as others are told. Both are empty if DialsOut is set.
	CopyCatAddress string
	GossipAddress  string
	DialsOut       bool // the node only dials out: see Config.NonVoting
	DataDir        string
	DataCenter     string
	Rack           string
	// Conditions lists everything that is wrong on this node, critical conditions first.
	Conditions []Condition
	// Storage is nil while the node can write: ErrDiskFull or ErrStorageFailed
	// otherwise, and ErrClosed after Shutdown.
	Storage error
	// WrongCluster is ErrWrongCluster while a node that Config.PeersToContact names belongs
	// to another cluster, which the text names. Most often one of the two was started on an
	// empty directory and without peers.
	WrongCluster error
	// Leaving: Leave runs here. Structures then shows what is still to be moved, and
	// LeaveWaits, for people, what it waits for beside that.
	Leaving    bool
	LeaveWaits string
	// Nodes are those that gossip has seen, this one included. Alive is a hint.
	Nodes []NodeStatus
	// Structures are the replicas that this node hosts, the catalog's included.
	Structures []StructureStatus
	// SetAside are quarantined replicas, whose log is corrupt on this node's disk.
	SetAside []SetAsideStatus
	// Superseded are replicas that this node keeps for an operator, of groups
	// that were rebuilt from another replica (copycat recover): not used any more.
	Superseded []SupersededStatus
	// Upgrade says whether the last upgrade is final.
	Upgrade UpgradeStatus
	// Archive is nil unless the cluster has had an archiver, and archiving has not been ended since.
	Archive *ArchiveStatus
}

// ArchiveStatus is what a node knows of the cluster's continuous backup. See package archive.
type ArchiveStatus struct {
	// Lag is how long ago the archive last held everything.
	Lag time.Duration
	// Archiver is the ID of the node that writes it, or empty if none does.
	Archiver string
}

// UpgradeStatus is the state of the cluster's upgrade, as one node knows it. See [FinalizeUpgrade].
type UpgradeStatus struct {
	// Open says that this build has automatic features above FinalLevel.
	Open bool
	// FinalLevel is the feature level up to which the upgrade is final. While that is at most the last release's level,
	// the cluster can go back to that release, unless the program has raised a structure above it.
	FinalLevel uint32
	// Held: see [HoldUpgrade].
	Held bool
	// FinalizesAt is when the upgrade becomes final by itself. It is zero during a hold, and while a node is older.
	FinalizesAt time.Time
}

// SupersededStatus is a replica of an earlier incarnation of a structure, or of the
// catalog. The command copycat purge removes it.
type SupersededStatus struct {
	ID          ID
	Incarnation id.Incarnation // the earlier one
}

// SetAsideStatus is a replica whose log cannot be proven whole, or contradicts its group: it is kept for
// an inquiry, and neither votes nor serves. The node gets a new one from the
// group.
type SetAsideStatus struct {
	ID        ID     // zero: what is left does not tell
	ReplicaID uint64 // 0: what is left does not tell
	Why       string
	File      string // in the data directory's wal; "" if not known any more
	Offset    int64  // in File; -1: not known
}

// NodeStatus is one node, as gossip sees it.
type NodeStatus struct {
	NodeID         string
	NodeName       string // see Config.NodeName
	CopyCatAddress string
	GossipAddress  string
	DataCenter     string
	Rack           string
	Alive          bool
	Leaving        bool      // it has said that it leaves in order, or has left
	NonVoting      bool      // see Config.NonVoting
	DialsOut       bool      // it only dials out, and has no addresses
	Drained        bool      // by copycat drain
	Since          time.Time // when Alive changed last
	FeatureLevel   uint32    // that its release supports
}

// StructureStatus is this node's replica of one data structure.
type StructureStatus struct {
	ID          ID
	Incarnation id.Incarnation
	Catalog     bool   // it is CopyCat's own catalog
	ReplicaID   uint64 // names this replica in its group, permanently
	// Role is "leader", "follower", "candidate", "learner", "prepared" (its
	// creation is not decided), "waiting for snapshot", "stopped", or for a moment
	// "starting".
	Role string
	// Interactive: a subscription of this process hangs on it.
	Interactive bool
	// Quiet: nothing is to be done, so the replica neither sends nor expects
	// heartbeats until something is.
	Quiet bool
	// Deleted: the structure was deleted, and this replica is about to go.
	Deleted bool

	Leader           string   // NodeID of the leader, empty if none is known: then nothing is committed
	LeaderDataCenter string   // as far as gossip knows
	Voters           []string // NodeIDs
	Learners         []string // NodeIDs
	// Joint: the voters are changing (joint consensus; Ongaro's thesis, 4.3), which
	// takes some round trips. Voters lists those after the change. Until it is
	// over, a majority of those before it is needed too: do not stop a node now.
	Joint bool
	// Members are all replicas of the group, as this one knows them.
	Members []MemberStatus
	// Options are those of the structure, as this replica knows them.
	Options Options

	Term uint64 // raft's
	// Commit and Applied are positions in the raft log; Commits counts the
	// changes that subscribers got or will get.
	Commit   uint64
	Applied  uint64
	Commits  uint64
	Lag      uint64 // how many log entries are committed and not applied here
	Snapshot uint64 // the newest snapshot held is of that many commits
	Sessions int    // proposing subscriptions, on all nodes
	// Backlog is how many of the Commits the slowest subscriber on this node has yet to apply, confirm or,
	// with plain channels, receive.
	Backlog uint64

	// QuorumLost: this replica has known no leader for several election
	// time-outs.
	QuorumLost bool
	// LastError is the last thing that went wrong with this replica.
	LastError error
	// Waits says, at the leader and for people, why the structure's replicas
	// are not (yet) where they should be: "no node can take its place". Empty:
	// they are, or this replica does not lead. On a node that leaves, it is what
	// the leader has said, or that it has not. Where no leader is known it says
	// which voters are missing for one, as far as gossip tells.
	Waits string
	// Name, Kind and Parent are those of DataStructure.
	Name, Kind string
	Parent     ID
	// Key encrypts everything new. It is zero unless the structure is encrypted. OldKeys lists the earlier keys that
	// the log or a snapshot of any replica may still need, and OldKeysOn the NodeIDs of those replicas.
	Key       KeyID
	OldKeys   []KeyID
	OldKeysOn []string
	// StandbyLag is how long the standby site has lacked a committed change. Only the leader knows: elsewhere it is 0.
	// NoStandby says, for people, why the structure cannot have a copy in the cluster's second data center.
	StandbyLag time.Duration
	NoStandby  string
	// FeatureLevel is the level that a release needs to run this structure.
	FeatureLevel uint32
}

// MemberStatus is one replica of a group, as another one knows it.
type MemberStatus struct {
	ReplicaID  uint64
	NodeID     string
	DataCenter string // empty if gossip does not know the node
	Voter      bool
	Leader     bool
	Alive      bool // its node, as gossip sees it: a hint
	// Match is up to where the member has the log, and Lag how many entries it
	// is behind the leader's commit. Only the leader knows: elsewhere Known is false.
	Known bool
	Match uint64
	Lag   uint64
	// Missing is for how long the leader has not heard of the member; 0: it has,
	// or this replica does not lead. If nobody hears of it, the leader gives it up
	// after ReplacedIn: a voter is replaced then, a learner removed. ReplacedIn is
	// 0 if it is given up already, which Lost says, or is not to be, since its
	// node lives. Fate says, for people, what comes of it where the time alone does
	// not: "no node can take its place".
	Missing    time.Duration
	ReplacedIn time.Duration
	Lost       bool
	Fate       string
}

// Status implements CopyCat.
func (a api) Status() Status { return a.status(a.node.Health().Conditions()) }

func (a api) status(conditions []health.Condition) Status {
	self := a.node.Self()
	s := Status{
		NodeID: self.NodeID, NodeName: self.Name, ClusterID: self.ClusterID, Incarnation: self.Incarnation,
		CopyCatAddress: self.Address, GossipAddress: self.GossipAddress, DialsOut: self.DialsOut,
		DataDir: self.DataDir, DataCenter: self.DataCenter, Rack: self.Rack, Storage: a.node.StorageHealth(),
		WrongCluster: a.node.Peers().Gossip().WrongCluster(), Leaving: a.node.Leaving(),
	}
	if s.Leaving {
		s.LeaveWaits = a.node.Host().Unsettled()
	}
	if archive := a.node.Archiving().Status(); archive.Expected {
		s.Archive = &ArchiveStatus{Lag: archive.Lag, Archiver: archive.Archiver}
	}
	u := a.node.Upgrade()
	s.Upgrade = UpgradeStatus{Open: u.Final < u.Level, FinalLevel: u.Final, Held: u.Held, FinalizesAt: u.Due}
	s.Conditions = publicConditions(conditions)
	s.Nodes = a.nodeStatuses()
	s.Structures = a.structureStatuses(a.node.Host().Groups())
	for _, a := range a.node.Host().Aside() {
		s.SetAside = append(s.SetAside, SetAsideStatus{ID: a.Group.Structure, ReplicaID: uint64(a.Replica), Why: a.Why, File: a.File, Offset: a.Offset})
	}
	for _, k := range a.node.Host().Kept() {
		s.Superseded = append(s.Superseded, SupersededStatus{ID: k.Structure, Incarnation: k.Incarnation})
	}
	return s
}

// DataStructureStatus implements CopyCat.
func (a api) DataStructureStatus(id *ID) (StructureStatus, bool) {
	if id == nil {
		return StructureStatus{}, false
	}
	g, here := a.node.Host().GroupStatus(*id)
	if !here {
		return StructureStatus{}, false
	}
	return a.describe(&g, byNodeID(a.nodeStatuses())), true
}

func (a api) nodeStatuses() (all []NodeStatus) {
	for _, o := range a.node.Peers().Gossip().Nodes() {
		all = append(all, NodeStatus{
			NodeID: o.ID.String(), NodeName: o.Name, CopyCatAddress: o.Transport, GossipAddress: o.Address,
			DataCenter: o.DataCenter, Rack: o.Rack, Alive: o.Alive, Leaving: o.Left, NonVoting: o.NonVoting, DialsOut: o.DialsOut, Drained: o.Drained, Since: o.Since,
			FeatureLevel: max(o.Version, 1) - 1,
		})
	}
	return all
}

func (a api) structureStatuses(groups []engine.GroupStatus) (all []StructureStatus) {
	where := byNodeID(a.nodeStatuses())
	for _, g := range groups {
		all = append(all, a.describe(&g, where))
	}
	return all
}

func byNodeID(nodes []NodeStatus) map[string]NodeStatus {
	where := make(map[string]NodeStatus, len(nodes))
	for _, n := range nodes {
		where[n.NodeID] = n
	}
	return where
}

func (a api) describe(g *engine.GroupStatus, where map[string]NodeStatus) StructureStatus {
	s, pair := structureStatus(*g, where), a.node.Pair()
	s.StandbyLag, s.NoStandby = pair.Lag(g, time.Now()), pair.ObstacleFor(g, a.node.Host())
	s.Backlog = a.node.Host().Backlog(g)
	label := a.node.Names().Label(s.ID)
	s.Name, s.Kind, s.Parent, s.Waits = label.Name, label.Kind, label.Parent, names.Annotate(s.Waits, a.node.NameOf)
	return s
}

func structureStatus(g engine.GroupStatus, where map[string]NodeStatus) StructureStatus {
	s := StructureStatus{
		ID: g.Group.Structure, Incarnation: g.Group.Incarnation, Catalog: g.Group.Structure == catalog.ID,
		ReplicaID: uint64(g.Replica), Role: string(g.Role), Interactive: g.Subscriptions > 0, Quiet: g.Quiet, Deleted: g.Deleted,
		Voters: nodeNames(g.Voters), Learners: nodeNames(g.Learners), Joint: g.Joint, Members: memberStatuses(g, where), Options: publicOptions(g.Options),
		Term: g.Term, Commit: g.Commit, Applied: g.Applied, Commits: g.Commits, Lag: g.Commit - min(g.Applied, g.Commit),
		Snapshot: g.Snapshot.Commits, Sessions: g.Sessions, FeatureLevel: g.FeatureLevel,
		QuorumLost: g.QuorumLost, LastError: g.LastError, Waits: g.Waits,
	}
	if k := g.Keys; k != nil {
		s.Key, s.OldKeys, s.OldKeysOn = k.Active, slices.Clone(k.Old), slices.Clone(k.Waiting)
	}
	if !g.LeaderNode.IsZero() {
		s.Leader = g.LeaderNode.String()
		s.LeaderDataCenter = where[s.Leader].DataCenter
	}
	return s
}

// memberStatuses lists the members of a group, with what gossip says of their nodes.
func memberStatuses(g engine.GroupStatus, where map[string]NodeStatus) []MemberStatus {
	all, now := make([]MemberStatus, 0, len(g.Voters)+len(g.Learners)), time.Now()
	for _, member := range clusterstatus.Members(&g) {
		if _, learns := g.Learners[member.Replica]; !learns && !member.Voter { // it is outgoing
			continue
		}
		at := where[member.Node]
		m := MemberStatus{ReplicaID: uint64(member.Replica), NodeID: member.Node, DataCenter: at.DataCenter, Alive: at.Alive, Voter: member.Voter, Leader: member.Leader, Lag: member.Lag}
		m.Match, m.Known = g.Match[member.Replica]
		if x, missed := g.Missing[member.Replica]; missed {
			m.Missing, m.Lost, m.Fate = max(now.Sub(x.Since), 1), x.Lost, x.Fate
			if !x.GiveUp.IsZero() {
				m.ReplacedIn = max(x.GiveUp.Sub(now), 1) // the leader looks twice a second
			}
		}
		all = append(all, m)
	}
	return all
}

func nodeNames(members map[id.Replica]id.Node) []string {
	names := make([]string, 0, len(members))
	for _, r := range slices.Sorted(maps.Keys(members)) {
		names = append(names, members[r].String())
	}
	return names
}

// wireStatus is a Status as the command gets it.
func wireStatus(s Status, conditions []health.Condition) nodestatus.Status {
	out := nodestatus.Status{
		Version: nodestatus.Version, NodeID: s.NodeID, Name: s.NodeName, ClusterID: s.ClusterID, Incarnation: s.Incarnation,
		Address: s.CopyCatAddress, Gossip: s.GossipAddress, DialsOut: s.DialsOut, DataDir: s.DataDir, DataCenter: s.DataCenter, Rack: s.Rack,
		Storage: nodestatus.Text(s.Storage), WrongCluster: nodestatus.Text(s.WrongCluster), Leaving: s.Leaving, LeaveWaits: s.LeaveWaits, Nodes: []nodestatus.Node{}, Structures: []nodestatus.Structure{},
	}
	out.Conditions = health.Wire(conditions)
	if s.Archive != nil {
		out.Archive = &nodestatus.Archive{Lag: s.Archive.Lag.Seconds(), Archiver: s.Archive.Archiver}
	}
	nodes := byNodeID(s.Nodes)
	for _, o := range s.Nodes {
		out.Nodes = append(out.Nodes, nodestatus.Node{
			NodeID: o.NodeID, Name: o.NodeName, Address: o.CopyCatAddress, Gossip: o.GossipAddress,
			DataCenter: o.DataCenter, Rack: o.Rack, Alive: o.Alive, Leaving: o.Leaving, NonVoting: o.NonVoting, DialsOut: o.DialsOut, Drained: o.Drained, Since: o.Since,
			Level: new(o.FeatureLevel),
		})
	}
	for _, g := range s.Structures {
		one := nodestatus.Structure{
			ID: g.ID.String(), Incarnation: g.Incarnation.String(), Catalog: g.Catalog, Replica: g.ReplicaID, Role: g.Role,
			Interactive: g.Interactive, Leader: g.Leader, LeaderName: nodes[g.Leader].NodeName, LeaderDataCenter: g.LeaderDataCenter, Term: g.Term,
			Commit: g.Commit, Applied: g.Applied, Lag: g.Lag, Commits: g.Commits, Snapshot: g.Snapshot, Sessions: g.Sessions,
			QuorumLost: g.QuorumLost, Joint: g.Joint, Deleted: g.Deleted, LastError: nodestatus.Text(g.LastError),
			Quiet: g.Quiet, Wished: g.Options.Voters, Waits: g.Waits, Members: []nodestatus.Member{}, Name: g.Name, Kind: g.Kind,
			ReadDelay: g.Options.ReadDelay, Backlog: g.Backlog, VoterDataCenters: g.Options.VoterDataCenters,
		}
		one.Key, one.OldKeysOn = uint32(g.Key), g.OldKeysOn
		for _, key := range g.OldKeys {
			one.OldKeys = append(one.OldKeys, uint32(key))
		}
		if !g.Parent.IsZero() {
			one.Parent = g.Parent.String()
		}
		for _, m := range g.Members {
			member := nodestatus.Member{
				Replica: m.ReplicaID, NodeID: m.NodeID, NodeName: nodes[m.NodeID].NodeName, DataCenter: m.DataCenter, Voter: m.Voter, Leader: m.Leader, Alive: m.Alive,
				Missing: m.Missing.Seconds(), ReplacedIn: m.ReplacedIn.Seconds(), Lost: m.Lost, Fate: m.Fate,
			}
			if m.Known {
				lag := m.Lag
				member.Lag = &lag
			}
			one.Members = append(one.Members, member)
		}
		out.Structures = append(out.Structures, one)
	}
	for _, a := range s.SetAside {
		kept := nodestatus.Kept{Replica: a.ReplicaID, Why: fmt.Sprintf("%s (%s at %d)", a.Why, a.File, a.Offset)}
		if !a.ID.IsZero() {
			kept.ID = a.ID.String()
		}
		out.SetAside = append(out.SetAside, kept)
	}
	for _, o := range s.Superseded {
		out.Superseded = append(out.Superseded, nodestatus.Kept{ID: o.ID.String(), Incarnation: o.Incarnation.String()})
	}
	return out
}

// listed names the first of some structures, and says what each waits for.
func listed(structures []StructureStatus) (text string) {
	for i, s := range structures {
		if i == 3 {
			return text + ", …"
		}
		name := s.ID.String()
		if s.Catalog {
			name = "the catalog"
		} else if s.Name != "" {
			name += fmt.Sprintf(" (%q)", s.Name)
		}
		text += fmt.Sprintf(", %s (%s)", name, s.Role)
		if s.Waits != "" {
			text += " [" + s.Waits + "]"
		}
	}
	return text
}
