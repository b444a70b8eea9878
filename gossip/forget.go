package gossip

import "github.com/copycat-replication/copycat/id"

// Places returns the gossip addresses (host:port) under which a known node is
// remembered: its IP address and, if it has one, its host name.
func (g *Gossip) Places(node id.Node) []string {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if m := g.members[node]; m != nil {
		return m.places()
	}
	return nil
}

// Forget drops a dead node at once: from Nodes, from the directory, and from the
// remembered addresses. places are further addresses of it, for a process that
// has not seen the node since it started. Forget changes nothing and returns
// false if the node is alive. A forgotten node that returns is admitted again.
func (g *Gossip) Forget(node id.Node, places ...string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.members[node]
	if node == g.config.Node || m != nil && m.alive {
		return false
	}
	if m != nil {
		places = append(m.places(), places...)
		delete(g.members, node)
		g.directory.forget(node)
		g.notifyLocked()
	}
	g.contacts.forget(places)
	return true
}

// forget stops looking for lost members at these addresses.
func (c *contacts) forget(places []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, place := range places {
		delete(c.lost, place)
	}
	c.addressesChanged()
}
