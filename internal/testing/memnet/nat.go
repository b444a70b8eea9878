package memnet

// SetRouter puts a host behind NAT with a public address, which it may share with other hosts. Nothing reaches the host
// but the answers on connections that it dials. Its open connections are silently lost, as when a router changes its address.
func (n *Network) SetRouter(host, public string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routers[host] = public
	for c := range n.conns {
		for _, p := range []*pipe{c.out, c.in} {
			if p.from == host || p.to == host {
				p.update(func() { p.held, p.forgotten = true, true })
			}
		}
	}
}
