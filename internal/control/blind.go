package control

import (
	"context"
	"errors"
	"io"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// blind is a state machine without state, whose result is the index of a change.
type blind struct {
	base []byte // the initial state, if the command creates the structure
}

var _ ability.Proxy = blind{}

// Apply implements api.StateMachine. A subscription calls ApplyCommit instead.
func (blind) Apply(uint64, [][]byte) []any { return nil }

// ApplyCommit implements copycat.CommitApplier.
func (blind) ApplyCommit(c api.Commit, _ [][]byte) []any { return []any{c.Position.Index()} }

// ActsForAnotherProcess tells the engine that the session belongs to a command. It is then never asked for a
// snapshot, and if it has a TTL, only Unsubscribe ends it early.
func (blind) ActsForAnotherProcess() {}

// Capture implements api.StateMachine. It is called only for a structure without an initial state.
func (b blind) Capture() (func(io.Writer) error, error) {
	if b.base == nil {
		return nil, errors.New("the session of a copycat command has no state")
	}
	return func(w io.Writer) error {
		_, err := w.Write(b.base)
		return err
	}, nil
}

// Restore implements api.StateMachine.
func (blind) Restore(io.Reader) error { return nil }

// OnSession makes Unsubscribe wait until the end of the session has committed.
func (blind) OnSession(api.Commit, api.SessionChange) {}

// OnEpoch makes a restored structure begin its epoch before the change.
func (blind) OnEpoch(api.Commit) {}

// create makes a structure as a program's Open does, with the command's snapshot as the first subscriber's state.
// It continues if the command is interrupted, so that the structure is not left without a state.
func (d *data) create(ctx context.Context, req nodestatus.Creation) (none struct{}, _ error) {
	n, s := d.node, id.NamedStructure(req.Name)
	if err := n.CheckID(&s); err != nil {
		return none, err
	}
	deadline, _ := ctx.Deadline() // every request has one
	ctx, cancel := context.WithDeadline(n.Context(), deadline)
	defer cancel()
	err := n.Structures().Create(ctx, &s, api.OptionsChange{})
	exists := errors.Is(err, catalog.ErrExists)
	if err != nil && (!exists || !req.MayExist) {
		return none, err
	}
	sub, err := n.Structures().Subscribe(ctx, &s, api.SubscriptionConfig{Machine: blind{req.Snapshot}}, api.OptionsChange{})
	if err != nil {
		return none, err
	}
	defer d.unsubscribe(sub)
	if err := sub.ReadBarrier(ctx); err != nil || exists { // the barrier waits for the initial state
		return none, err
	}
	return none, n.Names.Add(shardset.Label(req.Name, req.Kind))
}
