package transport

// HasInbound reports whether a connection that another node has dialed is open, directly or through a relay.
// Operators' connections and unfinished handshakes do not count. It does not block.
func (t *Transport) HasInbound() bool {
	for _, p := range *t.peers.Load() {
		if p.hasInbound() {
			return true
		}
	}
	return false
}

func (p *peer) hasInbound() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		if l.c.inbound != 0 {
			return true
		}
	}
	return false
}
