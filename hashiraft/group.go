// Package hashiraft runs a state machine that was written for hashicorp/raft on CopyCat, unchanged, and
// imports its data. It is a module of its own, so that other programs do not depend on hashicorp/raft.
// docs/guide/from-hashicorp-raft.md is the manual.
//
// # Format
//
// A change is the length of the log's extensions as a uvarint, the extensions, and the log's data.
// A snapshot is "\x89CCFSM\n", the version byte 1, three little-endian 64-bit numbers (the index before the
// first log, the term, and the last applied index or 0), and what the FSM persisted. Without an import the term
// tells what the creator's FSM held: 2 for nothing, 2^40 for perhaps something, and 1 in a stored structure of release 0.3 or older.
//
// Leaders need feature level 5. Their changes begin with 2^64-1 as a uvarint. 'R' follows for a resignation, and 'C'
// with the candidate for a claim. A candidate is its ID and its address, each after its length in 16 bits. From the first
// claim on, snapshots have version 2: the leader's term, its session or 0, and the candidate precede the FSM's bytes.
package hashiraft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
)

// importPoll is how often Open looks for a structure that is yet to be imported.
const importPoll = 250 * time.Millisecond

var (
	// ErrNotImported means that Open required an import, but the structure was created by an Open without one.
	ErrNotImported = errors.New("the structure was not created by an import")
	// ErrWrongKind means that the structure was not created by this package.
	ErrWrongKind = errors.New("the structure does not hold a hashicorp/raft FSM")
)

// Group is an FSM's connection with its structure. It takes the place of *raft.Raft, on every node: there
// is no need to find the leader. It is safe for concurrent use.
type Group struct {
	sub      *copycat.Subscription
	machine  *machine
	campaign *campaign // nil without AsCandidate
	node     copycat.CopyCat
	id       copycat.ID
	quorum   quorumWatch
}

// Option configures [Open].
type Option func(*options)

type options struct {
	imported  bool
	candidate *candidate
	placement []copycat.AllocationOption
	subscribe []copycat.SubscribeOption
}

// WithPlacement sets the options of the structure if Open creates it, or is the first to use an import that has the
// default options. The latter does not hold under copycat.AllowStale. Any other structure keeps its options, and the
// node logs a warning if they differ.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.placement = append(o.placement, placement...) }
}

// WithKeyring encrypts the structure. See copycat.WithKeyring. For an import, pass the result of
// copycat.Encrypted as the node.
func WithKeyring(ring *copycat.Keyring) Option {
	return func(o *options) { o.subscribe = append(o.subscribe, copycat.WithKeyring(ring)) }
}

// RequireImport makes Open wait for an import instead of creating the structure, and fail with
// [ErrNotImported] if anything else has created it. Use it on every node of a migrated service.
func RequireImport() Option { return func(o *options) { o.imported = true } }

// Open subscribes fsm to a structure, which it creates if necessary, and waits until fsm is current. That
// needs a quorum, except under copycat.AllowStale. ctx bounds only this call. fsm may be a raft.BatchingFSM.
//
// A new structure starts with what its creator's FSM holds, up to 32 MiB. Any other FSM gets the structure's state
// through Restore, unless it already has that initial state. To migrate a service, use [ImportLog].
func Open(ctx context.Context, cc copycat.CopyCat, id *copycat.ID, fsm raft.FSM, opts ...Option) (*Group, error) {
	var o options
	for _, opt := range opts {
		if opt != nil {
			opt(&o)
		}
	}
	if cc == nil || id == nil || fsm == nil {
		return nil, fmt.Errorf("%w: Open needs a node, an ID and an FSM", copycat.ErrConfig)
	}
	if o.candidate != nil {
		if err := o.candidate.check(); err != nil {
			return nil, err
		}
	}
	if o.imported {
		if err := awaitStructure(ctx, cc, id); err != nil {
			return nil, fmt.Errorf("structure %s: wait for the import: %w", id, err)
		}
	}
	opening, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	m := &machine{fsm: fsm, requireImport: o.imported, failOpen: fail}
	sub, err := copycat.SubscribeWith(opening, cc, id, m, append(o.subscribe, copycat.WithAllocation(o.placement...))...)
	if err != nil {
		if ctx.Err() == nil && opening.Err() != nil {
			err = fmt.Errorf("structure %s: open: %w", id, context.Cause(opening))
		}
		return nil, err
	}
	level := copycat.Linearizable
	if copycat.IsStaleAllowed(ctx) {
		level = copycat.LocalRead
	}
	g := &Group{sub: sub, machine: m, node: cc, id: *id}
	if err = errors.Join(sub.Read(opening, level), context.Cause(opening)); err == nil {
		err = g.place(opening, o.placement)
	}
	if err != nil {
		_ = sub.Unsubscribe(ctx) // finishes in the background if ctx has ended
		if ctx.Err() == nil && opening.Err() != nil {
			err = context.Cause(opening)
		}
		return nil, fmt.Errorf("structure %s: open: %w", id, err)
	}
	if o.candidate != nil {
		g.campaign = &campaign{candidate: *o.candidate, sub: sub, terms: &m.terms, turn: make(chan struct{}, 1)}
	}
	return g, nil
}

func awaitStructure(ctx context.Context, cc copycat.CopyCat, id *copycat.ID) error {
	for {
		if status, here := cc.DataStructureStatus(id); here && !status.Deleted {
			return nil
		}
		all, err := cc.DataStructures(ctx)
		if err != nil || slices.ContainsFunc(all, func(s copycat.DataStructure) bool { return s.ID == *id }) {
			return err
		}
		select {
		case <-time.After(importPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Apply is raft.Raft.Apply, except that it returns only when the future is complete. timeout bounds the
// wait for the commit, unless it is 0. A committed command waits for the FSM without a limit. The errors are those of copycat.Subscription.Propose.
//
// It works on every node, and is not fenced. For work that only the leader may do, use [Leader.Apply].
func (g *Group) Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture {
	return g.ApplyLog(raft.Log{Data: cmd}, timeout)
}

// ApplyLog is Apply for the Data and Extensions of a log. It ignores the other fields.
func (g *Group) ApplyLog(log raft.Log, timeout time.Duration) raft.ApplyFuture {
	return g.ApplyContext(commitWithin(timeout), log)
}

// ApplyContext is ApplyLog with a context, which bounds the whole call, including the wait for the FSM.
func (g *Group) ApplyContext(ctx context.Context, log raft.Log) raft.ApplyFuture {
	result, err := g.sub.Propose(ctx, encodeChange(log))
	for g.campaign != nil && endedWithSession(err) { // a candidate's session ends with each short outage
		result, err = g.sub.Propose(ctx, encodeChange(log))
	}
	if applied, ok := result.(future); ok && err == nil {
		return applied
	}
	return future{err: err}
}

// endedWithSession reports whether a change was not committed only because its session has ended.
func endedWithSession(err error) bool {
	p, ok := errors.AsType[*copycat.ProposalError](err)
	return ok && p.Err == copycat.ErrNeverCommitted // any other cause would be wrapped with it
}

// Barrier waits until the local FSM has applied everything that was committed before the call. It replaces
// raft.Raft.Barrier, and VerifyLeader before a read. It writes nothing to the log.
func (g *Group) Barrier(timeout time.Duration) raft.Future {
	ctx, cancel := within(context.Background(), timeout)
	defer cancel()
	return future{err: g.sub.ReadBarrier(ctx)}
}

// AppliedIndex returns the index of the last log that the local FSM has applied or restored.
func (g *Group) AppliedIndex() uint64 { return g.machine.applied.Load() }

// Done is closed when the FSM receives no more logs, so that direct reads of it become stale. A panic in the FSM
// causes that, whereas hashicorp/raft would crash the process. To exit as it would, wait for Done and check Err.
func (g *Group) Done() <-chan struct{} { return g.sub.Done() }

// Err returns nil until Done is closed, and then the cause: copycat.ErrStateMachine with the FSM's panic and its
// stack, copycat.ErrClosed after Close or the node's shutdown, or another error such as copycat.ErrDeleted.
func (g *Group) Err() error { return g.sub.Err() }

// Subscription gives access to read levels and to the errors that occur in the background.
func (g *Group) Subscription() *copycat.Subscription { return g.sub }

// Close ends the subscription, as copycat.Subscription.Unsubscribe does. The node keeps running.
func (g *Group) Close(ctx context.Context) error { return g.sub.Unsubscribe(ctx) }

func commitWithin(timeout time.Duration) context.Context {
	if timeout <= 0 {
		return context.Background()
	}
	return copycat.LimitCommit(context.Background(), timeout)
}

func within(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout <= 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}

// future is a complete raft.ApplyFuture.
type future struct {
	index    uint64
	response any
	err      error
}

func (f future) Error() error  { return f.err }
func (f future) Index() uint64 { return f.index }
func (f future) Response() any { return f.response }
