package gossip

import (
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
	peer
	err error
}

// poll asks every address of every configured peer. It stops at the first member of a cluster.
func (g *Gossip) poll(ctx context.Context, b *ballot) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies := make([][]reply, len(g.config.Peers))
	var work sync.WaitGroup
	for i, name := range g.config.Peers {
		work.Go(func() {
			resolving, done := context.WithTimeout(ctx, resolveTimeout)
			defer done()
			addresses, err := lookUp(resolving, name)
			if err != nil {
				replies[i] = []reply{{err: err}}
				return
			}
			replies[i] = make([]reply, len(addresses))
			for j, address := range addresses {
				work.Go(func() {
					p, err := g.ask(ctx, address)
					if err == nil && !p.cluster.IsZero() {
						_, err = g.entrance(ctx, p, address)
					}
					replies[i][j] = reply{address, p, err}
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
}

// ask finds out who is at an address, which may be this node's own.
func (g *Gossip) ask(ctx context.Context, address netip.AddrPort) (peer, error) {
	if address == g.address() { // behind NAT it may not reach itself
		return peer{node: g.config.Node, stance: g.stance()}, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, g.timing.contact, fmt.Errorf("no answer within %v", g.timing.contact))
	defer cancel()
	return g.scout(ctx, address.String())
}

// add enters the replies of one configured peer.
func (b *ballot) add(name string, replies []reply) {
	complete := allNodesAnswered(replies)
	for _, r := range replies {
		if len(replies) > 1 {
			name = r.address.String()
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
