package gossip

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Founding says how a node without a cluster takes part in founding one. See the package comment.
type Founding struct {
	// Alone announces that the node founds a cluster if its Join fails.
	Alone bool
	// Expect is the number of voting nodes that found a cluster together. Zero: the node takes no part.
	Expect int
	// Promise is what Store was last called with, in an earlier run.
	Promise string
	// Store makes a promise durable.
	Store func(promise string) error
	// Waiting, unless nil, is told what AwaitFounding waits for, as a text for people. It must not block.
	Waiting func(awaited string)
}

// stance is what a node tells others about founding.
type stance struct {
	alone, nonVoting bool
	expect           int
	phase            phase
	charter          charter // that it holds
	call                     // only of a member
}

// phase says whether a node is ready to found a cluster.
type phase uint32

const (
	phaseListening phase = iota + 1 // see objection
	phaseReady
)

// promise is what a node has durably agreed to: a charter. A node.json of an earlier release may instead name one
// founder, which could found the cluster alone once it had seen that promise.
type promise struct {
	founder id.Node
	address string // where the founder answered
	charter charter
}

// parsePromise returns the zero promise for a text that is none.
func parsePromise(text string) promise {
	node, address, _ := strings.Cut(text, "@")
	founder, _ := id.ParseNode(node)
	return promise{founder, address, parseCharter(text)}
}

func (g *Gossip) stance() stance {
	if !g.cluster().IsZero() {
		return stance{}
	}
	f, p := g.config.Founding, g.promise()
	s := stance{alone: f.Alone, nonVoting: g.config.NonVoting, expect: f.Expect, phase: phaseReady, charter: p.charter}
	if g.holds(g.objection.Load()) {
		s.phase = phaseListening
	}
	return s
}

func (g *Gossip) promise() promise {
	if p := g.promised.Load(); p != nil {
		return *p
	}
	return parsePromise(g.config.Founding.Promise)
}

// AwaitFounding waits until a peer is a member of a cluster, which the caller then joins, or until this node is to
// found one, which it reports. Without Founding.Expect it waits only while a peer announces Founding.Alone, or for as
// long as peers with Founding.Expect need, and returns ErrNoCluster otherwise. More voting nodes than expected are ErrConfig.
func (g *Gossip) AwaitFounding(ctx context.Context) (found bool, err error) {
	defer func() { err = g.routes.showError(err) }()
	if !g.enter() {
		return false, fmt.Errorf("founding: %w", ErrClosed)
	}
	defer g.owned.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.ctx, cancel)()
	var logged string
	for began := time.Now(); ; {
		fresh, err := id.NewCluster(time.Now(), rand.Reader)
		if err != nil {
			return false, fmt.Errorf("make cluster ID: %w", err)
		}
		b := ballot{self: g.config.Node, promise: g.promise(), fresh: fresh, patient: time.Since(began) < g.timing.listen+2*g.timing.listenLocally}
		g.onLoopback.Store(g.poll(ctx, &b))
		b.stance = g.stance() // after the poll, during which a member may have called
		if ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
		if b.member {
			return false, nil
		}
		next, waiting, err := b.decide()
		if waiting == listening {
			if g.answerCall(ctx) {
				return false, nil
			}
			o := g.objection.Load()
			waiting = o.describe(o.lasts(g.timing, g.onLoopback.Load()))
		}
		switch {
		case errors.Is(err, ErrConfig):
			_ = g.pause(ctx, 4*g.timing.pause) // the others must see this node too, to report the same
			return false, err
		case err != nil:
			return false, err
		case next != b.promise:
			if err := g.config.Founding.Store(next.charter.String()); err != nil {
				return false, err
			}
			g.promised.Store(&next)
			continue
		case waiting == "":
			return true, nil
		case waiting != logged:
			g.log.Info("waiting for a cluster", "expected_voters", b.expect, "waiting_for", waiting)
			logged = waiting
		}
		if tell := g.config.Founding.Waiting; tell != nil {
			tell(g.routes.show(waiting))
		}
		_ = g.pause(ctx, g.timing.pause/2) // the next poll ends with ctx
	}
}

// ballot is one round of answers from the configured peers.
type ballot struct {
	self id.Node
	stance
	promise promise
	fresh   id.Cluster // for a charter that this node proposes
	patient bool       // a node that takes no part still waits for those that do

	member  bool            // a peer is in a cluster
	answers map[string]peer // by address, or by the name that stands for only one
	silent  []string        // with the causes
}

// listening is what decide waits for if only this node's own objection is left.
const listening = "calls"

// decide returns the promise that this node should hold, and what it waits for. If that is nothing and the promise
// is unchanged, this node founds the cluster.
func (b *ballot) decide() (next promise, waiting string, _ error) {
	names := slices.Sorted(maps.Keys(b.answers))
	if b.expect == 0 {
		for _, name := range names {
			if p := b.answers[name]; p.alone || p.expect > 0 && b.patient {
				return b.promise, name + " to found it", nil
			}
		}
		return b.promise, "", ErrNoCluster
	}
	if len(b.silent) > 0 { // any of them may be a member
		return b.promise, strings.Join(b.silent, "; "), nil
	}
	voters := make(map[id.Node]string)
	for _, name := range names {
		if p := b.answers[name]; !p.nonVoting {
			if p.expect != b.expect {
				return b.promise, fmt.Sprintf("%s, which expects %d voting nodes", name, p.expect), nil
			}
			voters[p.node] = name
		}
	}
	if _, listed := voters[b.self]; !listed && !b.nonVoting && len(voters) < b.expect {
		voters[b.self] = "" // the list names only the others
	}
	_, takesPart := voters[b.self]
	switch {
	case len(voters) > b.expect:
		return b.promise, "", fmt.Errorf("%w: %d voting nodes are expected, but %d among the peers have no cluster: %s",
			ErrConfig, b.expect, len(voters), strings.Join(slices.Sorted(maps.Values(voters)), " "))
	case len(voters) < b.expect:
		return b.promise, fmt.Sprintf("%d more voting nodes among the peers", b.expect-len(voters)), nil
	case !takesPart:
		return b.promise, "the voting nodes to found it", nil
	case b.phase == phaseListening:
		return b.promise, listening, nil
	}
	if listeners := b.pending(voters, " to rule out an earlier cluster", func(s stance) bool { return s.phase != phaseReady }); listeners != "" {
		return b.promise, listeners, nil
	}
	if b.isBound() {
		return b.promise, fmt.Sprintf("node %s at %s, which may have founded it: if it is permanently gone, empty this node's data directory",
			b.promise.founder, b.promise.address), nil
	}
	return b.sign(voters)
}

func (b *ballot) stanceOf(node id.Node, voters map[id.Node]string) stance {
	if node == b.self {
		return b.stance
	}
	return b.answers[voters[node]].stance
}

// pending lists the other voters that this node waits for, each followed by what.
func (b *ballot) pending(voters map[id.Node]string, what string, waits func(stance) bool) string {
	var names []string
	for node, name := range voters {
		if node != b.self && waits(b.answers[name].stance) {
			names = append(names, name+what)
		}
	}
	slices.Sort(names)
	return strings.Join(names, "; ")
}

// isBound reports whether the promised founder may have used the promise. One that answers without a cluster has not.
func (b *ballot) isBound() bool {
	founder := b.promise.founder
	if founder.IsZero() || founder == b.self {
		return false
	}
	for _, p := range b.answers {
		if p.node == founder {
			return false
		}
	}
	_, replaced := b.answers[b.promise.address]
	return !replaced
}
