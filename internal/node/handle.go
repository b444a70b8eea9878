package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Handle gives this package's functions, and nothing outside this module, access to what is behind the
// copycat.CopyCat or copycat.Subscription that embeds it. A mock's subscription has the zero Handle.
// It has no exported field, so that encoding that value cannot reveal the cluster key.
type Handle struct {
	n     hiddenNode
	ring  *api.Keyring
	stale bool
}

// hiddenNode is a *Node. Go compiles the generic types that a struct's fields lead to again in every package that
// names the struct, so a field of type *Node would cost each of the user's packages seconds.
type hiddenNode interface{ isNode() }

func (*Node) isNode() {}

// nodeOf returns the node behind a value, or nil for a mock.
func nodeOf(value handled) *Node {
	n, _ := value.handle().n.(*Node)
	return n
}

// handled is a value that embeds a Handle.
type handled interface{ handle() Handle }

func (h Handle) handle() Handle { return h }

// NewHandle returns a handle of n. ring may be nil.
func NewHandle(n *Node, ring *api.Keyring) Handle { return Handle{n: n, ring: ring} }

// HandleOf returns the Handle of a copycat.Subscription. Any other subscription has the zero Handle, as a mock's does.
// The result is a pointer, so that passing it to this package's functions allocates nothing.
func HandleOf(subscription any) *Handle {
	if h, ok := subscription.(handled); ok {
		return new(h.handle())
	}
	return &Handle{}
}

// Of returns the node behind a copycat.CopyCat. For a wrapper or a mock the error is errors.ErrUnsupported.
func Of(cc interface{ Shutdown() }) (*Node, error) {
	if h, ok := cc.(handled); ok {
		return nodeOf(h), nil
	}
	return nil, fmt.Errorf("%w: %T was not returned by NewCopyCat", errors.ErrUnsupported, cc)
}

// KeyringOf returns the keyring of a result of copycat.Encrypted, and nil for any other copycat.CopyCat.
func KeyringOf(cc interface{ Shutdown() }) *api.Keyring {
	if h, ok := cc.(handled); ok {
		return h.handle().ring
	}
	return nil
}

// MarkStale records that a subscription has begun with this node's stored copy.
func MarkStale(h *Handle) { h.stale = true }

// IsStale reports whether a subscription has begun with the stored copy, without asking the leader.
func IsStale(subscription handled) bool { return subscription.handle().stale }

// Offers returns the registry of a subscription's node, which is nil for a mock's, and the subscription's keyring.
func Offers(subscription handled) (*inquiry.Registry, *api.Keyring) {
	if n := nodeOf(subscription); n != nil {
		return &n.offers, subscription.handle().ring
	}
	return nil, nil
}

// ReadDelay returns the read delay of a subscription's structure, as the local replica knows it.
func ReadDelay(subscription handled, s *id.Structure) time.Duration {
	if n := nodeOf(subscription); n != nil {
		if g, ok := n.host.Group(*s); ok {
			return g.Status().Options.ReadDelay
		}
	}
	return 0
}

// SnapshotGoals name the snapshots that a call of DropOlderCopies waits for.
type SnapshotGoals []nodestatus.SnapshotGoal

// DropOlderCopies takes a snapshot of a subscription's structure, and has its replicas drop all that precedes it.
// A sharded store includes its shards. It returns its goals also with an error, and a call with those continues this one.
func DropOlderCopies(ctx context.Context, subscription handled, s *id.Structure, name string, goals SnapshotGoals) (SnapshotGoals, error) {
	n := nodeOf(subscription)
	if n == nil {
		return nil, errors.ErrUnsupported
	}
	return n.Structures().TakeSnapshot(ctx, nodestatus.SnapshotRequest{Structure: *s, Name: name, Goals: goals, DropOlder: true}, func(string) {})
}

// MaxProposalBytes returns that setting of a subscription's node, or 0 for a mock.
func MaxProposalBytes(subscription handled) int {
	if n := nodeOf(subscription); n != nil {
		return n.MaxProposalBytes()
	}
	return 0
}

// IsClosed reports whether Shutdown has begun on a subscription's node.
func IsClosed(subscription handled) bool {
	n := nodeOf(subscription)
	return n != nil && n.Closed()
}

// Describe returns the label or else the ID of a subscription's node, or "" for a mock.
func Describe(subscription handled) string {
	if n := nodeOf(subscription); n != nil {
		self := n.peers.Self.String()
		return cmp.Or(n.NameOf(self), self)
	}
	return ""
}

// LogTime is raftgroup.Host.LogTime on a subscription's node. A mock's has only the time of day.
func LogTime(ctx context.Context, subscription handled, s *id.Structure) (now time.Time, hasLeader bool) {
	if n := nodeOf(subscription); n != nil {
		return n.host.LogTime(ctx, *s)
	}
	return time.Now(), false
}

// Logger returns the logger of a subscription's node, or one that discards for a mock.
func Logger(subscription handled) *slog.Logger {
	if n := nodeOf(subscription); n != nil {
		return n.log
	}
	return slog.New(slog.DiscardHandler)
}

// Label records the label of a subscription's structure. It does nothing for a mock's subscription.
func Label(subscription handled, label catalog.Label) error {
	if n := nodeOf(subscription); n != nil {
		return n.names.Add(label)
	}
	return nil
}

// AwaitStored is raftgroup.Host.AwaitStored on a subscription's node. A mock's has no copy.
func AwaitStored(ctx context.Context, subscription handled, sub *raftgroup.Subscription) (bool, error) {
	if n := nodeOf(subscription); n != nil {
		return n.host.AwaitStored(ctx, sub)
	}
	return false, nil
}

// PromisesOf returns the promises of the node behind a subscription, or nil for a mock.
func PromisesOf(subscription handled) *Promises {
	if n := nodeOf(subscription); n != nil {
		return &n.promises
	}
	return nil
}
