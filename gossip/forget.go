package gossip

import "github.com/copycat-replication/copycat/id"

// Places returns the gossip addresses (host:port) under which a known node is
// remembered: its IP address and, if it has one, its host name.
func (g *Gossip) Places(node id.Node) []string {
	g.tracker.mu.RLock()
	defer g.tracker.mu.RUnlock()
	if m := g.tracker.members[node]; m != nil {
		places := m.places()
		for i := range places {
			places[i] = g.routes.show(places[i])
		}
		return places
	}
	return nil
}

// Forget drops a dead node at once: from Nodes, from the directory, and from the
// remembered addresses. places are further addresses of it, for a process that
// has not seen the node since it started. Forget changes nothing and returns
// false if the node is alive. A forgotten node that returns is admitted again.
func (g *Gossip) Forget(node id.Node, places ...string) bool {
	g.tracker.mu.Lock()
	defer g.tracker.mu.Unlock()
	m := g.tracker.members[node]
	if node == g.config.Node || m != nil && m.alive {
		return false
	}
	if m != nil {
		places = append(m.places(), places...)
		delete(g.tracker.members, node)
		g.tracker.directory.forget(node)
		g.tracker.notifyLocked()
	}
	for _, place := range places {
		g.contacts.forget([]string{place, g.routes.hide(place)})
	}
	g.contacts.addressesChanged()
	return true
}

// forget stops looking for lost members at these addresses.
func (c *contacts) forget(places []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, place := range places {
		delete(c.lost, place)
	}
}
