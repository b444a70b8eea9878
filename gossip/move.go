package gossip

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"
)

// A node moves when its process starts again at another address, or when its host name
// leads to another one while it runs. memberlist knows no such thing: the address of a
// node is fixed when it starts, and others refuse the same name at another one.

// followName has this node move along with its host name, until Close.
func (g *Gossip) followName() {
	if g.config.AdvertiseHost == "" || net.ParseIP(g.config.AdvertiseHost) != nil || isAlias(g.address()) {
		return
	}
	for g.pause(g.ctx, g.timing.rejoin) == nil {
		if to, ok := g.newAddress(); ok {
			g.moveTo(to)
		}
	}
}

// newAddress returns where this node can be reached, if that is no longer where it says.
// A name server is believed only as far as that is true: it may be wrong, or name now
// one and now another address of the same machine. IPv4 stays IPv4, and IPv6 stays IPv6:
// other nodes may not reach the other kind. Nor do they reach loopback, which always answers here, and
// is what a resolver says of the machine's own name while that has no address.
func (g *Gossip) newAddress() (netip.AddrPort, bool) {
	ctx, cancel := context.WithTimeout(g.ctx, resolveTimeout)
	defer cancel()
	now := g.address()
	named, err := g.lookUp(ctx, net.JoinHostPort(g.config.AdvertiseHost, strconv.Itoa(int(now.Port()))))
	if err != nil || slices.Contains(named, now) {
		return netip.AddrPort{}, false
	}
	outside := slices.DeleteFunc(slices.Clone(named), func(a netip.AddrPort) bool { return a.Addr().IsLoopback() })
	leavesLoopback := now.Addr().IsLoopback() && len(outside) > 0
	if !leavesLoopback && g.whoIsAt(now.String()).self {
		return netip.AddrPort{}, false
	}
	if leavesLoopback || !now.Addr().IsLoopback() {
		named = outside
	}
	for _, address := range named {
		if address.Addr().Is4() == now.Addr().Is4() && g.whoIsAt(address.String()).self {
			return address, true
		}
	}
	return netip.AddrPort{}, false
}

// whoIsAt returns who answers at ip:port: nobody, if it is zero.
func (g *Gossip) whoIsAt(address string) peer {
	return g.whoAnswersWithin(2*g.config.Profile.memberlist().ProbeTimeout, address)
}

func (g *Gossip) whoAnswersWithin(limit time.Duration, address string) peer {
	ctx, cancel := context.WithTimeout(g.ctx, limit)
	defer cancel()
	found, err := g.scout(ctx, address)
	if err != nil {
		g.log.Debug("nobody answers", "error", err)
	}
	return found
}

// moveTo has a new memberlist take over, at another address and on the same sockets. It
// knows nobody yet, like that of a process that has just started, and finds the others
// in the same way.
func (g *Gossip) moveTo(address netip.AddrPort) {
	select {
	case g.contacts.joining <- struct{}{}:
		defer func() { <-g.contacts.joining }()
	case <-g.ctx.Done():
		return
	}
	g.staying <- struct{}{}
	defer func() { <-g.staying }()
	if g.ctx.Err() != nil || g.isOutside() {
		return
	}
	list, err := g.newMemberlist(address, g.lists+1)
	if err != nil {
		g.log.Error("gossip cannot move to another address", "address", address.String(), "error", err)
		return
	}
	g.log.Warn("this node has another address now", "address", address.String(), "former", g.address().String())
	g.lists++
	g.lastHome.Store(g.home.Swap(&address))
	_ = g.list.Swap(list).Shutdown()
	g.tracker.inbox.follow(g.lists)
}

// leaveFormer has the members look for this node where it is whenever one of them holds it
// to be elsewhere, until Close.
func (g *Gossip) leaveFormer() {
	for {
		select {
		case <-g.ctx.Done():
			return
		case former := <-g.contacts.former:
			_ = g.pause(g.ctx, g.timing.tick/2) // until it is known who the members are
			if g.isOutside() {
				return
			}
			duplicate, displaced := g.moveFrom(former)
			wait := g.timing.pause
			if displaced {
				g.conflicts.note(Displaced, former.String(), g.duplicateAt(former.String()))
				g.contacts.examineAgain(former)
			} else {
				g.conflicts.resolve(Displaced, "")
				if duplicate {
					wait = g.timing.rejoin // rumors of the other process last as long as it runs
				}
			}
			_ = g.pause(g.ctx, wait)
		}
	}
}

// moveFrom has the members look for this node where it is, and no longer at the address
// where it was. They would find out by themselves, but with the WAN profile that takes a
// minute or more, in which they do not know this process.
//
// It reports whether another process of this node answers there, and whether the members hold that one.
func (g *Gossip) moveFrom(former *net.TCPAddr) (duplicate, displaced bool) {
	now := g.address().String()
	if former.String() == now {
		return false, false // it is there again
	}
	switch there, duplicate := g.examine(former.String()); {
	case duplicate:
		return true, g.yield(former.String(), there.others)
	case there.self && !g.isHere(former) && !g.whoIsAt(now).self:
		return false, false // it is there again, and has not noticed yet
	}
	g.conflicts.resolve(DuplicateSeen, former.String())
	members := g.contacts.someLive(maxToldOfMove)
	everyone := int64(len(members)) >= g.contacts.alive.Load()
	var telling sync.WaitGroup
	for _, member := range members {
		telling.Go(func() {
			if err := g.tellOfMove(member, former, everyone); err != nil {
				g.log.Debug("telling of the new address", "former", former.String(), "peer", member.String(), "error", err)
			}
		})
	}
	telling.Wait()
	return false, false
}

const (
	maxToldOfMove = 32 // members that are told directly; gossip reaches the rest
	moveAttempts  = 5  // for each of them
)

// tellOfMove returns once a member locates this node where it is. It checks the result, because a rumor
// of the former address that arrives between farewell and the new address restores the former one.
// everyone says that no member depends on gossip for the news.
func (g *Gossip) tellOfMove(member netip.AddrPort, former *net.TCPAddr, everyone bool) error {
	ctx, cancel := context.WithTimeout(g.ctx, g.timing.contact)
	defer cancel()
	for range moveAttempts {
		found, err := g.scoutAs(ctx, member.String(), true)
		if err != nil {
			return err
		}
		areBothMembers := found.cluster == g.cluster() && !g.isOutside()
		switch {
		case !areBothMembers || found.holds == g.address():
			return nil
		case found.holds.String() == former.String():
			if err = g.farewell(ctx, former, member); err == nil && !everyone {
				err = g.pause(ctx, g.timing.settle) // or the new address would overtake the farewell
			}
		case found.holds.IsValid(): // a third address, which has to be examined first
			g.contacts.heldAt(net.TCPAddrFromAddrPort(found.holds))
			return nil
		}
		if err == nil {
			_, err = g.list.Load().Join([]string{member.String()})
		}
		if err == nil {
			err = g.pause(ctx, g.timing.tick/2)
		}
		if err != nil {
			return plainError(err)
		}
	}
	return errors.New("it still locates this node elsewhere")
}

// isHere reports whether an address of this node's port is one of this machine, and so
// leads to this very process.
func (g *Gossip) isHere(address *net.TCPAddr) bool {
	if address.Port != cmp.Or(g.config.BindPort, int(g.address().Port())) {
		return false
	}
	local, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(local, func(a net.Addr) bool {
		prefix, ok := a.(*net.IPNet)
		return ok && prefix.IP.Equal(address.IP)
	})
}

// farewell tells a member that this node has left the address where it was. A scout says
// so in the name of its life there: at that address, the first exchange
// brings it the incarnation that memberlist has given to it, without which the second
// one would not be believed.
func (g *Gossip) farewell(ctx context.Context, former *net.TCPAddr, member netip.AddrPort) error {
	meta, err := g.metaAt(former.AddrPort(), g.says.Load().identity)
	if err != nil {
		return err
	}
	d := &scoutDelegate{name: g.name, meta: meta, hello: g.hello(), routes: g.routes}
	m, err := newScout(g.scoutConfig(), &dialOnly{lent: lent{NodeAwareTransport: g.network, at: former}, ctx: ctx}, d, g.log)
	if err != nil {
		return err
	}
	defer func() { _ = m.Shutdown() }()
	for range 2 {
		if _, err := m.Join([]string{member.String()}); err != nil {
			return plainError(err)
		}
		if err := m.Leave(0); err != nil { // it knows nobody whom it would tell by itself
			return err
		}
	}
	return nil
}
