package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog/catalogpb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	askPause    = 50 * time.Millisecond
	maxAskPause = 2 * time.Second
)

// client sends commands and lookups to the catalog's replica on this node, or on another.
type client struct {
	*env
	follower *follower
	slots    semaphore     // for requests to holders
	turn     atomic.Uint64 // next holder to ask
}

// Confirm returns the record of a structure that lives, as of a moment after the call:
// by a commit, so it needs the catalog's quorum, and waits for it until ctx ends
// (ErrCatalogUnavailable). ErrUnknown says that there never was such a structure,
// ErrDeleted (a *DeletedError) that it was deleted.
func (s *Service) Confirm(ctx context.Context, structure id.Structure) (Record, error) {
	rec, err := s.Record(ctx, structure)
	if err != nil {
		return Record{}, err
	}
	return living(structure, rec)
}

// Record is Confirm of whatever the catalog has: also the record of what was
// deleted, and its zero if there never was such a structure.
func (cl *client) Record(ctx context.Context, structure id.Structure) (Record, error) {
	now, err := cl.command(ctx, barrierCommand{structure})
	return now.Record, err
}

// living returns a record of a structure that lives, or says why there is none.
func living(structure id.Structure, rec Record) (Record, error) {
	switch {
	case rec.Deleted != 0:
		return Record{}, &DeletedError{Structure: structure, Incarnation: rec.Incarnation}
	case !rec.Lives():
		return Record{}, fmt.Errorf("structure %s: %w", structure, ErrUnknown)
	}
	return rec, nil
}

// Delete marks the incarnation of a structure that was born at birth as
// deleted: its ID is free from then on. The group itself is to be ended
// before, by its own log. Doing it again changes nothing. ErrUnknown says that
// there is no such incarnation.
func (s *Service) Delete(ctx context.Context, structure id.Structure, birth uint64) error {
	return s.markDeleted(ctx, structure, birth, &api.Leases{Ended: s.cfg.Clock.Now()}) // the TTLs are not known
}

func (cl *client) markDeleted(ctx context.Context, structure id.Structure, birth uint64, leases *api.Leases) error {
	res, err := cl.command(ctx, deleteCommand{structure: structure, birth: birth, leases: leases})
	if err == nil && res.Outcome == Unknown {
		err = fmt.Errorf("structure %s, born at %d: %w", structure, birth, ErrUnknown)
	}
	return err
}

// Describe leaves a hint of who a group's members are, and what its options, as of an
// index in its own log. An older hint never replaces a newer one. ErrDeleted says that
// the incarnation is deleted. A structure that the catalog does not know, because it was
// rebuilt and has lost the record, is known from then on.
func (cl *client) Describe(ctx context.Context, group id.Group, asOf uint64, members map[id.Replica]id.Node, options api.Options) error {
	res, err := cl.command(ctx, updateCommand{structure: group.Structure, incarnation: group.Incarnation, asOf: asOf, members: members, options: &options})
	switch {
	case err != nil:
		return err
	case res.Outcome == Deleted:
		return &DeletedError{Structure: group.Structure, Incarnation: group.Incarnation}
	case res.Outcome == Unknown: // born later than all that the catalog knows of
		return fmt.Errorf("group %s: %w", group, ErrUnknown)
	}
	return nil
}

// command has a command committed, by this node or by a holder, and returns
// what it came to. Every command may be committed more than once without harm,
// so it is given again until somebody has the result.
func (cl *client) command(ctx context.Context, c command) (Result, error) {
	if _, err := fromProto(c.proto(), c.version()); err != nil {
		return Result{}, fmt.Errorf("structure %s: %w", c.about(), err)
	}
	res, err := ask(cl.pin(ctx), cl, func(ctx context.Context, node id.Node) (Result, error) {
		if err := cl.checkPin(ctx, c); err != nil {
			return Result{}, err
		}
		if node == cl.cfg.Node {
			return cl.follower.commit(ctx, c)
		}
		var m catalogpb.Result
		method := methodCommand
		if c.version() > 1 {
			method = methodCommand2
		}
		if err := cl.call(ctx, node, method, c.proto(), &m); err != nil {
			return Result{}, err
		}
		return decodeResult(&m)
	})
	if err == nil && res.Outcome == Malformed {
		err = fmt.Errorf("%w: the catalog could not read the command", ErrInvalid)
	}
	if err != nil && !c.about().IsZero() {
		err = fmt.Errorf("structure %s: %w", c.about(), err)
	}
	if err != nil {
		return Result{}, err
	}
	return res, nil
}

// lookup returns a holder's record, zero if it has none, and the index that
// the holder has reached.
func (cl *client) lookup(ctx context.Context, structure id.Structure) (Record, uint64, error) {
	res, err := ask(ctx, cl, func(ctx context.Context, node id.Node) (Result, error) {
		rec, index, err := cl.lookupAt(ctx, node, structure)
		return Result{Record: rec, Index: index}, err
	})
	if err != nil {
		return Record{}, 0, fmt.Errorf("structure %s: %w", structure, err)
	}
	return res.Record, res.Index, nil
}

// lookupAt is lookup at one holder, which may be this node.
func (cl *client) lookupAt(ctx context.Context, node id.Node, structure id.Structure) (Record, uint64, error) {
	if node == cl.cfg.Node {
		return cl.follower.localRecord(structure)
	}
	var m catalogpb.LookupResponse
	if err := cl.call(ctx, node, methodLookup, &catalogpb.LookupRequest{Structure: structure[:]}, &m); err != nil {
		return Record{}, 0, err
	}
	rec, err := decodeRecord(m.Record)
	return rec, m.Index, err
}

// localRecord looks the structure up in the machine here.
func (f *follower) localRecord(structure id.Structure) (Record, uint64, error) {
	if !f.follows() {
		return Record{}, 0, errNotHolder
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	rec, _ := f.machine.Record(structure)
	return rec, f.machine.Index(), nil
}

// ask tries holders one after another, with growing pauses after each round,
// until one has an answer, the question is refused, or ctx ends.
func ask[T any](ctx context.Context, cl *client, one func(context.Context, id.Node) (T, error)) (T, error) {
	var zero T
	ctx, cancel := cl.within(ctx)
	defer cancel()
	if cl.slots.acquire(ctx, cl.tasks) != nil {
		return zero, cl.unavailable(ctx, ErrBusy)
	}
	defer cl.slots.release()
	last, asked := fmt.Errorf("%w: gossip knows no holder", errNotHolder), false
	for range cl.backoff(ctx, askPause, maxAskPause) {
		for _, node := range cl.holders() {
			attempt, done := cl.tasks.Within(ctx, cl.cfg.CallTimeout)
			got, err := one(attempt, node)
			done()
			if err == nil || errors.Is(err, ErrInvalid) || errors.Is(err, errOtherTimeline) {
				return got, err
			}
			if ctx.Err() == nil || !asked { // one that was cut short says less than the one before
				last, asked = fmt.Errorf("node %s: %w", node, err), true
			}
			if ctx.Err() != nil {
				return zero, cl.unavailable(ctx, last)
			}
		}
	}
	return zero, cl.unavailable(ctx, last)
}

// unavailable says why a wait ended without an answer.
func (e *env) unavailable(ctx context.Context, last error) error {
	if e.ctx.Err() != nil {
		return ErrClosed
	}
	return fmt.Errorf("%w: %w; last: %w", ErrCatalogUnavailable, ctx.Err(), last)
}

// holders lists whom to ask: this node if it can answer, then the others, the nearest
// first, and among equals each time from another one on.
func (cl *client) holders() []id.Node {
	local := cl.follower.follows()
	others := slices.DeleteFunc(slices.Clone(cl.cfg.Directory.Holders(ID)), func(n id.Node) bool { return n == cl.cfg.Node })
	var out []id.Node
	if local {
		out = append(out, cl.cfg.Node)
	}
	if len(others) == 0 {
		return out
	}
	first := cl.turn.Add(1) % uint64(len(others))
	others = slices.Concat(others[first:], others[:first])
	slices.SortStableFunc(others, func(a, b id.Node) int { return cmp.Compare(cl.cfg.distance(a), cl.cfg.distance(b)) })
	return append(out, others...)
}
