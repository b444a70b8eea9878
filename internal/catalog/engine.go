package catalog

import (
	"context"
	"iter"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Engine is what the catalog needs of the node's host. *raftgroup.Host has the
// contracts; ForHost makes one an Engine.
type Engine interface {
	Subscribe(api.SubscriptionConfig) (Subscription, error)
	// Holds reports whether this node has a replica of a structure that is a
	// member of its group, as far as it knows, and works.
	Holds(id.Structure) bool
	Found(api.Genesis) error
	Prepare(api.Genesis) error
	StartPrepared(context.Context, api.Token, id.Incarnation) error
	DiscardPrepared(context.Context, api.Token) error
	Prepared() []raftgroup.PreparedReplica
	NumPrepared() int
	Genesis(id.Group) (api.Genesis, bool)
	ExpectJoin(id.Node)
	DiskFull() error
	PreparedUnder(api.Token) (raftgroup.PreparedReplica, bool)
	// Statuses yields the status of every replica on this node. They are shared,
	// and never changed: a replica with news has another one.
	Statuses() iter.Seq[*api.GroupStatus]
	// News counts how often Statuses has begun to yield something else, after it has.
	News() uint64
	// Waiting lists structures of which this node is to get a replica. This slice, and
	// that of SetAside, are the caller's.
	Waiting() []id.Structure
	// SetAside lists groups whose replica here is kept, and not used any more.
	SetAside() []id.Group
	// EndGroup commits the end of an incarnation in its own log, and returns the longest TTL of its sessions.
	EndGroup(ctx context.Context, s id.Structure, birth uint64, hints ...id.Node) (time.Duration, error)
	RemoveEnded(context.Context, id.Group) error
	// GiveUp ends what has waited for a replica before deleted was called, if that says so.
	GiveUp(s id.Structure, deleted func() bool)
	// PassOver has the replica here serve no new subscription if ended says so of its birth.
	PassOver(s id.Structure, ended func(birth uint64) bool)
	// Warn reports an error to the subscriptions on the replica here.
	Warn(id.Group, error)
	// Lives asks a node which incarnation of a structure it runs.
	Lives(ctx context.Context, node id.Node, s id.Structure) (id.Incarnation, error)
	// Keeps asks a node which incarnation of a structure it has, running or not.
	Keeps(ctx context.Context, node id.Node, s id.Structure) (id.Incarnation, error)
	// Supersede sets the replica here aside, since the group was rebuilt elsewhere.
	Supersede(ctx context.Context, g id.Group, by id.Incarnation) error
}

// Subscription is what the catalog needs of its subscription to its own log;
// see raftgroup.Subscription.
type Subscription interface {
	Propose() chan<- []byte
	Commits() <-chan []byte
	Errors() <-chan error
	Consume() ([]byte, error)
}

// Network carries calls to other nodes' services; see Service.HandleCall. A
// call is carried out once at most.
type Network interface {
	Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error)
}

// Distances lets a service ask near nodes first, and not wait for the farthest.
type Distances interface {
	// Distance returns the round trip to a node across a WAN, and zero for any other.
	Distance(id.Node) time.Duration
}

// Directory is gossip's hint of where replicas are.
type Directory interface {
	Holders(id.Structure) []id.Node
	Incarnations(id.Structure) map[id.Node]id.Incarnation
	// Rebuilt lists the structures that a holder advertises with a recovery number, each with its newest incarnation.
	Rebuilt() map[id.Structure]id.Incarnation
	// Timeline returns this node's timeline, which is zero if the cluster was never promoted. settled is false
	// while the node has yet to follow a later one, or takes part in a promotion.
	Timeline() (number uint32, settled bool)
}

// ForHost makes a host the catalog's engine.
func ForHost(h *raftgroup.Host) Engine { return hostEngine{h} }

type hostEngine struct{ *raftgroup.Host }

func (e hostEngine) Subscribe(cfg api.SubscriptionConfig) (Subscription, error) {
	s, err := e.Host.Subscribe(cfg)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (e hostEngine) Holds(s id.Structure) bool {
	g, ok := e.Group(s)
	if !ok {
		return false
	}
	st := g.Status()
	_, learner := st.Learners[st.Replica]
	return (st.Voter || learner) && !st.Failed && !st.DiskFull
}

// firstLeader is the replica that campaigns first in a new group.
const firstLeader id.Replica = 1
