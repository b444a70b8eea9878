package transport

import (
	"net"
	"time"
)

const (
	// A link is lossy from lossyPercent of retransmitted packets until it is below a third of that.
	lossyPercent = 10
	// minRetransmits exceeds what one outage causes.
	minRetransmits = 20
	// lossMemory is the time constant with which the counts fade.
	lossMemory = 20 * time.Second
)

// lossMeter measures packet loss by the kernel's retransmissions on the connection for urgent messages. Those
// are small and steady, so neither load nor distance nor a busy process passes for loss. The peer's mu guards it.
type lossMeter struct {
	conn          *conn     // sampled last
	last          tcpSample // of conn
	sent, retried float64
	lossy         bool
}

// sample is called once per interval. c may be nil.
func (m *lossMeter) sample(c *conn, interval time.Duration) {
	fade := 1 - min(float64(interval)/float64(lossMemory), 1)
	m.sent, m.retried = m.sent*fade, m.retried*fade
	if c != m.conn {
		m.conn, m.last = c, tcpSample{}
	}
	if s, ok := c.sample(); ok {
		m.sent += float64(s.packets - m.last.packets)
		m.retried += float64(s.retransmits - m.last.retransmits)
		m.last = s
	}
	slack := 1.0
	if m.lossy {
		slack = 3
	}
	m.lossy = slack*m.retried >= minRetransmits && slack*m.percent() >= lossyPercent
}

func (m *lossMeter) percent() float64 { return 100 * m.retried / max(m.sent, 1) }

// sample returns the state of the socket under a connection, which is that to the relay if there is one.
func (c *conn) sample() (tcpSample, bool) {
	if c == nil {
		return tcpSample{}, false
	}
	switch raw := c.raw.(type) {
	case tunnel:
		return raw.sample()
	case packetCounter:
		packets, retransmits := raw.Packets()
		return tcpSample{minRTT: raw.RoundTrip(), packets: packets, retransmits: retransmits}, true
	}
	return sampleTCP(c.raw)
}

// packetCounter is a connection of a network in memory.
type packetCounter interface {
	net.Conn
	Packets() (sent, retransmitted uint32)
	RoundTrip() time.Duration
}
