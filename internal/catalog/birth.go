package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog/catalogpb"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	birthPause    = 100 * time.Millisecond
	maxBirthPause = 2 * time.Second
)

// Picker tells, best first, which nodes should hold the first replicas of a structure, if some cannot: the best
// stand-in for one of those is often in its data center. It must not keep or change them.
type Picker func(without []id.Node) []id.Node

// creator creates structures, and prepares replicas for creations on any node.
type creator struct {
	*env
	client    *client
	births    semaphore    // for births
	preparing atomic.Int64 // replicas that are being made: more than one may wait for a disk
	active    sync.Map     // has the tokens of this process's births that are under way
}

// Birth returns the record of a structure, and has the structure born if there
// never was one: what was deleted stays so (a *DeletedError). pick
// is asked anew for each attempt, and nodes that do not
// answer are left out. Voters begin as one or three; the group's leader brings
// them to what options wish for.
//
// Whoever else gives birth to the same structure at the same time: all get the
// same record. It waits until a majority of the first replicas has started or
// cannot be reached, or until ctx ends: then ErrCatalogUnavailable or
// ErrNoNodes, either with the context's error, and what is left behind is
// settled by the nodes' sweepers. After Close it is ErrClosed.
// The record may come from a lookup, and is then as old as a hint may be.
func (s *Service) Birth(ctx context.Context, structure id.Structure, options api.Options, pick Picker) (Record, error) {
	rec, _, err := s.creator.birth(ctx, structure, options, false, pick)
	return rec, err
}

// Create is Birth, but fails with ErrExists (an *ExistsError, which has the
// record) if somebody else's birth was first; what was deleted is created anew,
// as another incarnation. Either way nobody who subscribes here after it gets
// what was deleted.
func (s *Service) Create(ctx context.Context, structure id.Structure, options api.Options, pick Picker) (Record, error) {
	rec, created, err := s.creator.birth(ctx, structure, options, true, pick)
	if err != nil {
		return Record{}, err
	}
	s.cfg.Engine.PassOver(structure, rec.Ends)
	if !created {
		return Record{}, &ExistsError{Record: rec}
	}
	return rec, nil
}

// errNextAttempt says that an attempt at a birth came to nothing and left
// nothing that could: the next one may do better.
var errNextAttempt = errors.New("attempt failed")

func (cr *creator) birth(ctx context.Context, structure id.Structure, options api.Options, anew bool, pick Picker) (rec Record, created bool, err error) {
	if structure.IsZero() || structure == ID || pick == nil {
		return Record{}, false, fmt.Errorf("%w: birth of structure %s", ErrInvalid, structure)
	}
	ctx, cancel := cr.within(ctx)
	defer cancel()
	b := &birth{s: cr, structure: structure, options: options, anew: anew}
	for wait := birthPause; ; wait = min(2*wait, maxBirthPause) {
		if ctx.Err() != nil { // an attempt would leave prepared replicas, as fast as its caller tries again
			err = cr.unavailable(ctx, cmp.Or(err, ctx.Err()))
			break
		}
		// A turn is for one attempt: births that wait for nodes must not keep the others out.
		if cr.births.acquire(ctx, cr.tasks) != nil {
			err = cr.unavailable(ctx, cmp.Or(err, ErrBusy))
			break
		}
		rec, created, err = b.attempt(ctx, pick)
		cr.births.release()
		if !errors.Is(err, errNextAttempt) {
			break
		}
		cr.log.Info("birth is tried again", "structure", structure.String(), "error", err)
		if !cr.pause(ctx, cr.jitter(wait)) {
			err = fmt.Errorf("%w: %w", ctx.Err(), err)
			if cr.ctx.Err() != nil {
				err = ErrClosed
			}
			break
		}
	}
	if err != nil {
		return Record{}, false, fmt.Errorf("create structure %s: %w", structure, err)
	}
	return rec, created, nil
}

// birth is one call of Birth.
type birth struct {
	s         *creator
	structure id.Structure
	options   api.Options
	anew      bool      // also if it was deleted
	silent    []id.Node // did not answer a prepare in this birth
	insisted  bool      // the silent ones were asked again
	reached   uint64    // an index that the catalog is known to have reached
	misled    bool      // by a lookup: the holder is behind
}

// attempt tries once, under one token. The token is made after the catalog is
// known to have reached b.reached, so that this is a valid basis. pick is asked after
// the lookup: a node that has just started sees the others by then.
func (b *birth) attempt(ctx context.Context, pick Picker) (Record, bool, error) {
	s := b.s
	rec, index, err := s.client.lookup(ctx, b.structure)
	if err == nil && (b.misled || rec.Lives() && b.anew || rec.Deleted != 0 && !b.anew) {
		// The last two are what a caller would be told for good: the holder may be behind.
		var now Result
		now, err = s.client.command(ctx, barrierCommand{b.structure})
		rec, index = now.Record, now.Index
	}
	if err == nil && rec.Lives() && b.anew {
		// Subscribers hear of a deletion before the catalog does.
		if g := s.endedHere(rec); g != nil {
			if err = s.client.markDeleted(ctx, b.structure, rec.Incarnation.Birth, s.endedLeases(g.LeaseTTL)); err == nil {
				err = fmt.Errorf("%w: the life before has just ended", errNextAttempt)
			}
		}
	}
	if err != nil || rec.Lives() {
		return rec, false, err
	}
	if b.anew {
		if rec, err = s.client.orUnrecorded(ctx, b.structure, rec); err != nil || rec.Lives() {
			return rec, false, err
		}
	}
	if rec.Deleted != 0 && !b.anew {
		return Record{}, false, &DeletedError{Structure: b.structure, Incarnation: rec.Incarnation}
	}
	b.reached = max(b.reached, index)
	members, deferred := b.chooseMembers(pick)
	if len(members) == 0 {
		b.silent = nil // perhaps they answer now
		if pins := b.options.PinnedDataCenters; len(pins) > 0 {
			return Record{}, false, fmt.Errorf("%w: %w: it is pinned to %s", errNextAttempt, ErrNoNodes, strings.Join(pins, ", "))
		}
		return Record{}, false, fmt.Errorf("%w: %w", errNextAttempt, ErrNoNodes)
	}
	genesis := api.Genesis{Group: id.Group{Structure: b.structure}, Members: members, Options: b.options, Succession: rec.succession(b.reached)}
	token, err := s.newToken(genesis, deferred)
	if err != nil {
		return Record{}, false, err
	}
	defer s.forgetToken(token)
	genesis.Token = token

	s.cfg.Engine.ExpectJoin(members[firstLeader]) // the creator will probably subscribe
	silent := s.prepareAll(ctx, genesis)
	if len(silent) > 0 {
		// Who the members are is part of what was prepared, so leaving one out
		// takes a new token. This one was never proposed by anyone, and only
		// its maker would: it is safe to discard without asking.
		for n, err := range silent {
			b.silent = append(b.silent, n)
			// A caller cancels its creation when another node's has succeeded. That is no fault of the peer.
			if canceled := errors.Is(ctx.Err(), context.Canceled) && errors.Is(err, context.Canceled); !canceled {
				s.log.Warn("node does not prepare a replica", "structure", b.structure.String(), "peer", n.String(), "error", err)
			}
		}
		s.discardAll(genesis)
		if ctx.Err() != nil {
			return Record{}, false, s.unavailable(ctx, fmt.Errorf("%d of %d nodes have not prepared a replica", len(silent), len(members)))
		}
		return Record{}, false, fmt.Errorf("%w: %w: %d of %d did not prepare", errNextAttempt, ErrNoNodes, len(silent), len(members))
	}
	res, err := s.client.command(ctx, createCommand{
		structure: b.structure, token: token, members: members, options: b.options, basis: b.reached,
		strict: true, after: rec.Incarnation.Birth, empty: true,
	})
	if err != nil {
		return Record{}, false, err // undecided: the sweepers abandon it, or start it
	}
	b.reached = max(b.reached, res.Index)
	switch res.Outcome {
	case Created:
		s.startAll(ctx, genesis, res.Record.Incarnation)
		return res.Record, true, nil
	case Exists:
		// Having lost, the token is abandoned by the very command that lost,
		// so its replicas can be removed without another one.
		s.discardAll(genesis)
		return res.Record, false, nil
	case Deleted:
		// Deleted since the lookup, or before it and the holder did not know.
		s.discardAll(genesis)
		if !b.anew {
			return Record{}, false, &DeletedError{Structure: b.structure, Incarnation: res.Record.Incarnation}
		}
		b.misled = true
		return Record{}, false, fmt.Errorf("%w: deleted meanwhile", errNextAttempt)
	case Abandoned, Stale:
		s.discardAll(genesis)
		if b.anew && res.Record.Incarnation.Birth > rec.Incarnation.Birth {
			// An earlier copy of the command may have been that birth: another attempt would undo the deletion.
			return Record{}, false, fmt.Errorf("%w: it was born, perhaps by this call, and deleted before an answer came", ErrCatalogUnavailable)
		}
		return Record{}, false, fmt.Errorf("%w: %w: too slow, the token is %s", errNextAttempt, ErrCatalogUnavailable, res.Outcome)
	}
	return Record{}, false, fmt.Errorf("%w: create came to %s", ErrInvalid, res.Outcome)
}

// newToken makes a token, and notes that this process is busy with it.
func (cr *creator) newToken(genesis api.Genesis, deferred bool) (api.Token, error) {
	err := cr.random(genesis.Token[:])
	t := genesis.Token
	if err == nil && deferred {
		t, err = seal(genesis)
	}
	if err != nil {
		return t, err
	}
	cr.holdToken(t)
	return t, nil
}

// holdToken keeps the sweeper away from a token until forgetToken.
func (cr *creator) holdToken(t api.Token) { cr.active.Store(t, nil) }

func (cr *creator) forgetToken(t api.Token) { cr.active.Delete(t) }

// chooseMembers leaves the silent nodes out. Where that means a single voter instead of three, whose commits are on one
// disk until the group has grown, they are asked once more: a call may be lost, or a disk stall.
// After that the third voter is deferred, if possible.
func (b *birth) chooseMembers(pick Picker) (members map[id.Replica]id.Node, deferred bool) {
	nodes := picked(pick, b.silent)
	members = b.firstMembers(nodes)
	if len(members) != 1 {
		return b.deferFarthest(members)
	}
	if len(b.silent) > 0 && !b.insisted {
		if all := b.firstMembers(picked(pick, nil)); len(all) > 1 {
			b.insisted, b.silent = true, nil
			return all, false
		}
	}
	if three := b.deferredMembers(nodes); three != nil {
		return three, true
	}
	if b.insisted {
		b.s.log.Warn("a structure begins with a single voter: too few nodes prepare a replica", "structure", b.structure.String())
	}
	return members, false
}

// picked returns the distinct nodes that pick names.
func picked(pick Picker, without []id.Node) (nodes []id.Node) {
	for _, n := range pick(without) {
		if !n.IsZero() && !slices.Contains(without, n) && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// firstMembers makes one or three replicas of the nodes that were picked:
// an even number of voters is no safer than one fewer, and more come later.
func (b *birth) firstMembers(nodes []id.Node) map[id.Replica]id.Node {
	n := min(len(nodes), 3)
	if n == 2 || b.options.Voters == 1 || b.options.Voters == 2 {
		n = min(n, 1)
	}
	members := make(map[id.Replica]id.Node, n)
	for i, node := range nodes[:n] {
		members[id.Replica(i+1)] = node
	}
	return members
}

// each runs f for every member's node at the same time and waits. f ends with
// the context that it works under.
func (e *env) each(members map[id.Replica]id.Node, f func(id.Node)) {
	replicas := slices.Sorted(maps.Keys(members))
	e.atOnce(len(replicas), func(i int) { f(members[replicas[i]]) })
}

// atOnce runs f for 0 to n-1 at the same time, and waits.
func (e *env) atOnce(n int, f func(i int)) {
	if n == 0 {
		return
	}
	var left atomic.Int64
	left.Store(int64(n))
	done := make(chan struct{})
	for i := range n {
		one := func() {
			f(i)
			if left.Add(-1) == 0 {
				close(done)
			}
		}
		if !e.spawn(one) {
			one() // the service closes: f finds its context ended
		}
	}
	_ = e.tasks.Await(context.Background(), done) // only a context's error there is
}

// prepareAll prepares a replica on the node of every member that is not deferred, and returns those that
// did not. Each is asked once under a token: an answer then means that no copy
// of the request is still on its way, to make the replica again when it has
// long been started and moved elsewhere.
func (cr *creator) prepareAll(ctx context.Context, genesis api.Genesis) (failed map[id.Node]error) {
	var mu sync.Mutex
	failed = make(map[id.Node]error)
	cr.each(preparedMembers(genesis), func(node id.Node) {
		if err := cr.prepareOn(ctx, node, genesis); err != nil {
			mu.Lock()
			failed[node] = err
			mu.Unlock()
		}
	})
	return failed
}

func (cr *creator) prepareOn(ctx context.Context, node id.Node, genesis api.Genesis) error {
	ctx, cancel := cr.tasks.Within(ctx, cr.cfg.CallTimeout)
	defer cancel()
	if node == cr.cfg.Node {
		return cr.prepareWithin(ctx, genesis)
	}
	return cr.call(ctx, node, methodPrepare, &catalogpb.PrepareRequest{Genesis: encodeGenesis(genesis)}, &catalogpb.Empty{})
}

// prepareWithin is prepareHere for who cannot wait for a disk that hangs. A replica that is there later is
// swept.
func (cr *creator) prepareWithin(ctx context.Context, genesis api.Genesis) error {
	var err error
	done := make(chan struct{})
	if !cr.spawn(func() { defer close(done); err = cr.prepareHere(genesis) }) {
		return ErrClosed
	}
	if ended := cr.tasks.Await(ctx, done); ended != nil {
		return ended
	}
	return err
}

// startAll starts every member's replica, in the background, and waits for a
// majority. A node that is not reached within the patience asks the catalog
// itself.
func (cr *creator) startAll(ctx context.Context, genesis api.Genesis, born id.Incarnation) {
	var mu sync.Mutex // guards left and need
	members := preparedMembers(genesis)
	left, need := len(members), majority.Of(len(genesis.Members))
	enough := make(chan struct{})
	for _, r := range slices.Sorted(maps.Keys(members)) {
		if !cr.spawn(func() {
			ok := cr.startOn(genesis.Members[r], genesis, born)
			mu.Lock()
			defer mu.Unlock()
			left--
			if ok {
				need--
			}
			if ok && need == 0 || left == 0 && need > 0 {
				close(enough)
			}
		}) {
			return
		}
	}
	_ = cr.tasks.Await(ctx, enough) // the record stands, whoever has started
}

// startOn starts one replica; starting it again is harmless, so it is tried
// for as long as its own node leaves it to us.
func (cr *creator) startOn(node id.Node, genesis api.Genesis, born id.Incarnation) bool {
	ctx, cancel := cr.tasks.Within(cr.ctx, cr.cfg.Patience)
	defer cancel()
	structure := genesis.Group.Structure
	req := &catalogpb.StartRequest{Structure: structure[:], Token: genesis.Token[:], Birth: born.Birth, Recovery: born.Recovery}
	var err error
	for range cr.backoff(ctx, birthPause, maxBirthPause) {
		attempt, done := cr.tasks.Within(ctx, cr.cfg.CallTimeout)
		if node == cr.cfg.Node {
			err = cr.cfg.Engine.StartPrepared(attempt, genesis.Token, born)
		} else {
			err = cr.call(attempt, node, methodStart, req, &catalogpb.Empty{})
		}
		done()
		if err == nil {
			return true
		}
	}
	cr.log.Warn("replica not started; its node will ask the catalog", "structure", structure.String(), "peer", node.String(), "error", err)
	return false
}

// discardAll removes what was prepared under a token that can never succeed.
// It is tried once, in the background: what is missed is swept.
func (cr *creator) discardAll(genesis api.Genesis) {
	cr.spawn(func() {
		ctx, cancel := cr.tasks.Within(cr.ctx, cr.cfg.CallTimeout)
		defer cancel()
		cr.each(preparedMembers(genesis), func(node id.Node) {
			var err error
			if node == cr.cfg.Node {
				err = cr.cfg.Engine.DiscardPrepared(ctx, genesis.Token)
			} else {
				err = cr.call(ctx, node, methodDiscard, &catalogpb.DiscardRequest{Token: genesis.Token[:]}, &catalogpb.Empty{})
			}
			if err != nil {
				cr.log.Debug("prepared replica not discarded; it will be swept", "structure", genesis.Group.Structure.String(), "peer", node.String(), "error", err)
			}
		})
	})
}
