package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/id"
)

// reply is the outcome of asking one address of a configured peer.
type reply struct {
	address netip.AddrPort
	routed  netip.AddrPort // the alias through which it was asked, if any. Unlike address, no other peer has it
	peer
	err error
}

// poll asks every address of every configured peer. It stops at the first member of a cluster.
func (g *Gossip) poll(ctx context.Context, b *ballot) (onLoopback bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies := make([][]reply, len(g.config.Peers))
	var work sync.WaitGroup
	for i, name := range g.config.Peers {
		work.Go(func() {
			resolving, done := context.WithTimeout(ctx, resolveTimeout)
			defer done()
			addresses, err := g.lookUpSeed(resolving, name)
			if err != nil {
				replies[i] = []reply{{err: err}}
				return
			}
			replies[i] = make([]reply, len(addresses))
			for j, address := range addresses {
				work.Go(func() {
					p, via, err := g.askSeed(ctx, name, address)
					if err == nil && !p.cluster.IsZero() {
						_, err = g.entrance(ctx, p, via)
					}
					if isKeyMismatch(err) {
						g.conflicts.note(OtherKey, address.String(), err)
					}
					replies[i][j] = reply{address: address, peer: p, err: err}
					if isAlias(via) {
						replies[i][j].routed = via
					}
					if err == nil && !p.cluster.IsZero() {
						cancel()
					}
				})
			}
		})
	}
	work.Wait()
	b.answers = make(map[string]peer)
	for i, name := range g.config.Peers {
		b.add(name, replies[i])
	}
	slices.Sort(b.silent)
	return areOnLoopback(slices.Concat(replies...), g.address(), g.config.BindAddress)
}

// areOnLoopback reports whether all peers are at loopback addresses. A node without other peers must be there itself.
func areOnLoopback(replies []reply, self netip.AddrPort, bind string) bool {
	others := slices.DeleteFunc(replies, func(r reply) bool { return r.address == self })
	if len(others) == 0 {
		bound, _ := netip.ParseAddr(bind) // a named node gossips under an alias
		return self.Addr().IsLoopback() || bound.IsLoopback()
	}
	return !slices.ContainsFunc(others, func(r reply) bool { return !r.address.Addr().IsLoopback() })
}

// ask finds out who is at an address, which may be this node's own.
func (g *Gossip) ask(ctx context.Context, address netip.AddrPort) (peer, error) {
	found, _, err := g.askSeed(ctx, "", address)
	return found, err
}

// askSeed is ask for an address of a seed. Its results are those of scoutSeed.
func (g *Gossip) askSeed(ctx context.Context, seed string, address netip.AddrPort) (peer, netip.AddrPort, error) {
	if address == g.address() { // behind NAT it may not reach itself
		return peer{node: g.config.Node, stance: g.stance()}, address, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, g.timing.contact, fmt.Errorf("no answer within %v", g.timing.contact))
	defer cancel()
	return g.scoutSeed(ctx, seed, address, g.scout)
}

// add enters the replies of one configured peer.
func (b *ballot) add(name string, replies []reply) {
	complete := allNodesAnswered(replies)
	for _, r := range replies {
		if len(replies) > 1 {
			name = cmp.Or(r.routed, r.address).String()
		}
		switch {
		case r.err == nil && r.cluster.IsZero():
			b.answers[name] = r.peer
		case r.err == nil:
			b.member = true
		case !complete, errors.Is(r.err, errOnlyClient):
			b.silent = append(b.silent, fmt.Sprintf("%s (%v)", name, r.err))
		}
	}
}

// allNodesAnswered reports whether the silent addresses of a name can be taken for further addresses of the nodes
// that have answered. That is so if it stands for one node. A name for several nodes needs an answer from each
// address of one IP version, and must have no more addresses of the other.
func allNodesAnswered(replies []reply) bool {
	nodes := make(map[id.Node]bool)
	addresses, silent := make(map[bool]int), make(map[bool]int) // by whether they are IPv4
	for _, r := range replies {
		addresses[r.address.Addr().Is4()]++
		if r.err != nil {
			silent[r.address.Addr().Is4()]++
		} else {
			nodes[r.node] = true
		}
	}
	covers := func(v4 bool) bool { return silent[v4] == 0 && addresses[!v4] <= len(nodes) }
	return len(nodes) == 1 || covers(true) || covers(false)
}
