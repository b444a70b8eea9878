package replica

import (
	"context"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/snapshot"
)

// StageHost is a real raftgroup.Host. Package raftgroup imports this one, so only the external test
// package can create it: see TestMain.
type StageHost interface {
	Replica(s id.Structure) (*Replica, bool)
	Manual(cfg api.SubscriptionConfig) (*subscription.Manual, error)

	Prepare(genesis api.Genesis) error
	StartPrepared(ctx context.Context, token api.Token, born id.Incarnation) error
	Join(s id.Structure, hint id.Node) error

	Kept() []id.Group
	Groups() []api.GroupStatus
	GroupStatus(s id.Structure) (api.GroupStatus, bool)
	Conflicts() []api.Conflict
	Quarantined() []api.Quarantine
	Record(meta []byte) (StageRecord, error)

	Resume()
	Tick()
	Step() bool
	HasJob() bool
	RunJob() bool

	PeerUp(node id.Node, incarnation uint64)
	PeerDown(node id.Node)
	PeerRefused(node id.Node)
	HandleMessage(from id.Node, m api.Message)
	HandleCall(ctx context.Context, from id.Node, method uint16, request []byte) ([]byte, error)
	HandleStream(ctx context.Context, to id.Node, request []byte, w io.Writer) error
}

// StageRecord is a part of raftgroup.ReplicaRecord.
type StageRecord struct {
	Phase    string
	Snapshot snapshot.Ref
}

// NewStageHost is set by TestMain.
var NewStageHost func(hostenv.Config) (StageHost, error)

// bareRuntime is for tests of a replica that needs no host.
func bareRuntime(cfg hostenv.Config) *Runtime { return NewRuntime(hostenv.New(cfg), nil) }

// stepFunc lets a test run code in a step.
type stepFunc func()

func (f stepFunc) handle(*Replica) { f() }

func (g *Replica) call(f func()) bool { return g.Post(stepFunc(f)) }

// nextError takes the next error that a session's subscription has queued, or nil.
func nextError(s *Session) error {
	err, _ := subscription.NewManual(s.Subscription).NextError()
	return err
}

// noOwner is the owner of a subscription that no host lists.
type noOwner struct{ subscription.Owner }

func (noOwner) Unqueue() {}
func (noOwner) Remove()  {}

// StickJoint begins a joint change at the leader of a structure that makes
// learners of two voters, and at once the transfer of the lead to a third:
// while that is under way, raft drops the proposal that leaves the joint
// membership.
func (g *Replica) StickJoint(demoted [2]id.Replica, to id.Replica) error {
	done := make(chan error, 1)
	g.call(func() {
		cc := &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{
			planner.SingleChange(raftpb.ConfChangeAddLearnerNode, demoted[0]), planner.SingleChange(raftpb.ConfChangeAddLearnerNode, demoted[1]),
		}}
		err := g.leader.proposeConf(g, cc, [16]byte{})
		g.rn.TransferLeader(uint64(to))
		done <- err
	})
	return <-done
}

// HeldState tells whether a replica that rests holds the state that only an active
// replica needs, and that of a leader. Nothing may step it meanwhile.
func (g *Replica) HeldState() (active, leader bool) {
	return g.activeState != nil, g.leaderState != nil
}
