package transport

import (
	"net"
	"slices"
)

// maxHandshakesOfHost bounds the unfinished handshakes of one host: a node has some tens of
// connections to another one at most.
const maxHandshakesOfHost = 128

// halfOpen are the inbound connections whose handshake is not finished. It is not safe for concurrent use.
type halfOpen struct {
	list   []handshaking // oldest first
	count  map[string]int
	routed map[string]int // the open control connections from each host; only the total bounds such a host
}

func (h *halfOpen) countRouted(host string, by int) {
	if h.routed == nil {
		h.routed = make(map[string]int)
	}
	if h.routed[host] += by; h.routed[host] == 0 {
		delete(h.routed, host)
	}
}

type handshaking struct {
	c    net.Conn
	host string
}

// add takes one more, and returns the one that is to be cut if there are too many, or nil: the oldest one,
// since an honest handshake takes a round trip or two, of the host that has the most, so that who opens
// many cuts off nobody but himself.
func (h *halfOpen) add(c net.Conn, limit, limitOfHost int) net.Conn {
	if h.count == nil {
		h.count = make(map[string]int)
	}
	host := hostPart(c.RemoteAddr())
	h.list = append(h.list, handshaking{c, host})
	h.count[host]++
	var victim net.Conn
	switch {
	case h.count[host] > limitOfHost && h.routed[host] == 0:
		victim = h.list[slices.IndexFunc(h.list, func(x handshaking) bool { return x.host == host })].c
	case len(h.list) > limit:
		victim = slices.MaxFunc(h.list, func(a, b handshaking) int { return h.count[a.host] - h.count[b.host] }).c // the first of equals
	default:
		return nil
	}
	h.remove(victim)
	return victim
}

// remove forgets one, unless it was cut before.
func (h *halfOpen) remove(c net.Conn) {
	i := slices.IndexFunc(h.list, func(x handshaking) bool { return x.c == c })
	if i < 0 {
		return
	}
	host := h.list[i].host
	if h.count[host]--; h.count[host] == 0 {
		delete(h.count, host)
	}
	h.list = slices.Delete(h.list, i, i+1)
}
