package hostenv

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// maxAsked bounds the nodes that are asked in a round.
	maxAsked = 16
	// CallTimeout divided by hedgeShare is how long a silent node holds up the calls to the others.
	hedgeShare = 10
)

// AskAround asks nodes until one answers as the leader. except is not asked. A node that is named as the leader
// is asked next, and one that has recently been silent is asked last.
//
// Gossip lists a dead node as alive for a while, and a call to it takes the whole CallTimeout. So nodes are asked one
// at a time only while they answer promptly. After that, all the others are asked at once. The followers are then
// asked again while any call is pending, since they may elect a leader meanwhile.
func (e *Env) AskAround(ctx context.Context, nodes []id.Node, except id.Node, method uint16, req, resp wire.ProtoMessage) (leader id.Node, _ error) {
	return e.AskListed(ctx, func() []id.Node { return nodes }, except, method, req, resp)
}

// AskListed is AskAround for nodes that gossip names. It calls list again while it waits, because the only
// holders that were known at first may be dead.
func (e *Env) AskListed(ctx context.Context, list func() []id.Node, except id.Node, method uint16, req, resp wire.ProtoMessage) (leader id.Node, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := round{env: e, method: method, request: grouplog.Marshal(req), asked: []id.Node{{}, except}}
	defer r.noteSilent(ctx)
	errs := []error{&wire.RemoteError{Kind: api.ErrUnknownGroup, Text: "no leader reached"}}
	nodes := e.stalledLast(list(), &e.stalledCalls)
	var followers []id.Node
	for hedged := false; ctx.Err() == nil && !r.abandoned; {
		for len(nodes) > 0 && (hedged || len(r.pending) == 0) {
			r.askOnce(ctx, nodes[0])
			nodes = nodes[1:]
		}
		if !slices.ContainsFunc(r.pending, func(c *call) bool { return !c.repeated }) {
			break
		}
		c := r.next(ctx)
		if c == nil {
			for _, node := range followers {
				r.start(ctx, &call{node: node, repeated: true})
			}
			hedged, followers = true, nil
			nodes = e.stalledLast(list(), &e.stalledCalls)
			continue
		}
		err := c.decode(resp)
		if err == nil || errors.Is(err, api.ErrInvalidOptions) {
			return c.node, err
		}
		if nl, ok := errors.AsType[*wire.NotLeader](err); ok {
			followers = append(followers, c.node)
			r.askOnce(ctx, nl.Leader)
			if c.repeated {
				continue
			}
		}
		errs = append(errs, err)
		if errors.Is(err, wire.ErrRefused) || errors.Is(err, api.ErrBusy) && (method == wire.MethodJoin || method == wire.MethodReady) { // the leader says so
			break
		}
		// A group that is gone may have a successor of the same name elsewhere.
	}
	if err := ctx.Err(); err != nil {
		errs = append(errs, CallError{err})
	}
	return id.Node{}, errors.Join(errs...)
}

// firstToAnswer returns one of the nodes that answers within the hedging delay, or zero. A refusal is an answer.
func (e *Env) firstToAnswer(nodes []id.Node) id.Node {
	ctx, cancel := context.WithCancel(e.Ctx)
	defer cancel()
	r := round{env: e, method: wire.MethodHosting, asked: []id.Node{{}, e.Node}}
	for _, node := range nodes {
		r.askOnce(ctx, node)
	}
	for len(r.pending) > 0 {
		c := r.next(ctx)
		if c == nil {
			break
		}
		if c.err == nil {
			return c.node
		}
	}
	return id.Node{}
}

// round holds concurrent calls with one request. Its methods are for one goroutine.
type round struct {
	env       *Env
	method    uint16
	request   []byte
	asked     []id.Node // begins with two that must not be asked
	pending   []*call
	abandoned bool                               // the host can no longer wait, because its process has ended
	wake      atomic.Pointer[context.CancelFunc] // ends the wait in next
}

// call is one RPC of a round. Its task owns data and err until done is set.
type call struct {
	node     id.Node
	repeated bool
	began    time.Time
	data     []byte
	err      error
	done     atomic.Bool
}

func (c *call) decode(resp wire.ProtoMessage) error {
	if c.err != nil {
		return CallError{c.err}
	}
	return wire.DecodeAnswer(c.node, c.data, resp)
}

func (r *round) askOnce(ctx context.Context, node id.Node) {
	if len(r.asked) < 2+maxAsked && !slices.Contains(r.asked, node) {
		r.asked = append(r.asked, node)
		r.start(ctx, &call{node: node})
	}
}

func (r *round) start(ctx context.Context, c *call) {
	e := r.env
	c.began, r.pending = e.Clock.Now(), append(r.pending, c)
	started := e.Spawn(func() {
		ctx, cancel := e.Tasks.Within(ctx, e.CallTimeout)
		defer cancel()
		c.data, c.err = e.Network.Call(ctx, c.node, r.method, r.request)
		c.done.Store(true)
		if wake := r.wake.Load(); wake != nil {
			(*wake)()
		}
	})
	if !started {
		c.err = api.ErrClosed
		c.done.Store(true)
	}
}

// next returns a call that has ended, or nil if none ends within the hedging delay.
func (r *round) next(ctx context.Context) *call {
	return r.nextWithin(ctx, r.env.CallTimeout/hedgeShare)
}

// nextWithin is next for any delay. It publishes wake and then checks the calls, and a call does the reverse, so one
// sees the other.
func (r *round) nextWithin(ctx context.Context, delay time.Duration) *call {
	e := r.env
	wait, wake := e.Tasks.Within(ctx, delay)
	defer wake()
	r.wake.Store(&wake)
	isDone := func(c *call) bool { return c.done.Load() }
	if !slices.ContainsFunc(r.pending, isDone) {
		_ = e.Tasks.Await(wait, nil) // ends with the time, or with wake
		r.abandoned = wait.Err() == nil
	}
	i := slices.IndexFunc(r.pending, isDone)
	if i < 0 {
		return nil
	}
	c := r.pending[i]
	r.pending = slices.Delete(r.pending, i, i+1)
	if errors.Is(c.err, context.DeadlineExceeded) {
		e.stalledCalls.Store(c.node, e.Clock.Now())
	}
	return c
}

// noteSilent has later rounds ask those nodes last that have outlasted the hedging delay or the caller's deadline.
func (r *round) noteSilent(ctx context.Context) {
	now := r.env.Clock.Now()
	for _, c := range r.pending {
		if now.Sub(c.began) >= r.env.CallTimeout/hedgeShare || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			r.env.stalledCalls.Store(c.node, now)
		}
	}
}
