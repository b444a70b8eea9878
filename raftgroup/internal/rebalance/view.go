package rebalance

import (
	"log/slog"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// View is what a leader knows at one moment. The Rebalancer neither changes nor keeps it.
type View struct {
	Now    time.Time
	Self   id.Replica
	Config *hostenv.Config
	Log    *slog.Logger
	Probes Probes

	State        *grouplog.State // as of the applied index
	Commit       uint64
	LastIndex    uint64
	SnapshotSize int64
	Progress     []Progress // of all members, by ascending ID

	Nodes   []api.Node         // that gossip sees
	Centers map[id.Node]string // data centers of the nodes that stay; only the choice of a leader needs them
	Sites   map[id.Node]string // see planner.View.Sites

	Presence      func(id.Node) api.Presence // see planner.View.Presence
	ShutdownWaits bool
	Insists       func(id.Node) bool // see planner.View.Insists

	HeldBack []id.Node // their links have failed repeatedly: see liveness.Outages

	TransferredAt   time.Time // when the last leadership transfer began
	Transferring    bool
	ChangePending   bool // a membership change was proposed and is not applied
	Writing         bool // an append with entries is in flight
	SlowClock       bool // the node has so many active groups that heartbeats are stretched
	Passive         bool // no subscription keeps a learner on its node
	SessionsMissing bool // a session's grace period is running

	ChosenByOperator bool // an operator has moved the leadership here in this term
	SessionsHeld     bool // no session may open yet, so any member may have a subscriber
}

// preferred returns the data center that the group's options prefer, or else the cluster does.
// switchOver says that it has just become the primary one.
func (v *View) preferred() (name string, switchOver bool) {
	name = v.State.Options.PreferredDataCenter
	for _, n := range v.Nodes {
		switch {
		case n.Site == api.SiteOrdinary, n.Site == api.SiteFavored && !v.Passive, n.NonVoting:
		case name == "" && v.State.Options.Placement().Allows(n.DataCenter), placement.SameDataCenter(name, n.DataCenter):
			return n.DataCenter, n.Site == api.SiteNewPrimary
		}
	}
	return name, false
}

// Progress is how far a member has replicated the log.
type Progress struct {
	Replica   id.Replica
	Match     uint64
	State     tracker.StateType
	IsLearner bool
	Active    bool // the leader has heard from it recently
	HasLog    bool // it lacks only a few entries
	Current   bool // it lacks only a few bytes, or only the latest commits
}

// Probes are the parts of a View that cost something, so that they are asked only when needed.
type Probes interface {
	// LogClock returns the timestamp that the next entry would get.
	LogClock() int64
	// DiskWait returns how long the node's log has not answered.
	DiskWait() time.Duration
	// MayPlace takes a token from the node's limit on new placements.
	MayPlace() bool
	// Uptime returns how long this process has seen a node alive and able to take a voter, without interruption.
	Uptime(node id.Node) time.Duration
	// RoundTrip returns the round trip from a node to another data center. One that is not known may be known later.
	RoundTrip(from id.Node, dataCenter string) (_ time.Duration, known bool)
}

// Action is something that the leader has to do. It may fail: a later Tick repeats what is still needed.
type Action interface{ isAction() }

type (
	// AskToHost asks a node to get a replica. The answer goes to OnPlacementAnswer.
	AskToHost struct{ Node id.Node }
	// AskHosting asks a node whether it still has a replica. The answer goes to OnHosting.
	AskHosting struct {
		Replica id.Replica
		Node    id.Node
	}
	// ReportLost emits EventReplicaLost.
	ReportLost struct {
		Replica id.Replica
		Node    id.Node
	}
	// TransferLeadership begins a leadership transfer.
	TransferLeadership struct {
		To  id.Replica
		Why string
	}
	// ChangeMembers proposes a membership change. Without changes, it leaves a joint configuration.
	ChangeMembers struct {
		Changes   []*raftpb.ConfChangeSingle
		StayJoint bool // until a later ChangeMembers leaves the joint configuration
	}
	// ProposeEmpty proposes an empty entry, which shows whose disk still writes.
	ProposeEmpty struct{}
	// PublishStatus says that Waits or Missing has changed.
	PublishStatus struct{}
)

func (AskToHost) isAction()          {}
func (AskHosting) isAction()         {}
func (ReportLost) isAction()         {}
func (TransferLeadership) isAction() {}
func (ChangeMembers) isAction()      {}
func (ProposeEmpty) isAction()       {}
func (PublishStatus) isAction()      {}

// pass collects the actions that follow from one View.
type pass struct {
	View
	actions []Action
}

func (g *pass) do(a Action) { g.actions = append(g.actions, a) }

// transferLead also makes the rest of the pass see the transfer.
func (g *pass) transferLead(to id.Replica, why string) {
	g.TransferredAt, g.Transferring = g.Now, true
	g.do(TransferLeadership{To: to, Why: why})
}
