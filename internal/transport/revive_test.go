package transport

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// backedOff is a network whose dials never get through once they have met an outage.
type backedOff struct {
	network
	outage *atomic.Bool
}

func (n backedOff) Dial(ctx context.Context, address string) (net.Conn, error) {
	if n.outage.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.network.Dial(ctx, address)
}

// What TCP sent during an outage is not retransmitted in time. Messages flow again soon after its end, whether the
// connections were still open or were being dialed again.
func TestMessagesResumeSoonAfterAnOutage(t *testing.T) {
	var outage atomic.Bool
	inMesh(t, 2, func(_ byte, c *Config) { c.Network = backedOff{c.Network, &outage} }, func(m *mesh) {
		for _, seconds := range []time.Duration{3, 5, 11, 14, 17, 60} {
			m.talk(5 * time.Second)
			outage.Store(true)
			m.mem.Stall()
			m.talk(seconds * time.Second)
			outage.Store(false)
			if pause := m.talk(12 * time.Second); pause > 800*time.Millisecond {
				m.Errorf("after an outage of %d s, messages resumed %v late", seconds, pause)
			}
		}
	})
}

// countedDials is a network that counts its dials.
type countedDials struct {
	network
	count *atomic.Int64
}

func (n countedDials) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.count.Add(1)
	return n.network.Dial(ctx, address)
}

// A proxy goes on with a connect after its client has given up. Four of them a second would fill its slots.
func TestCostlyDialsBackOffInAnOutage(t *testing.T) {
	var outage atomic.Bool
	var dials atomic.Int64
	inMesh(t, 2, func(node byte, c *Config) {
		c.Network, c.CostlyDials = backedOff{c.Network, &outage}, true
		if node == 1 {
			c.Network = countedDials{c.Network, &dials}
		}
	}, func(m *mesh) {
		for _, c := range []struct {
			lasts, late time.Duration
			dials       int64
		}{{3 * time.Second, 1500 * time.Millisecond, 12}, {time.Minute, 5500 * time.Millisecond, 45}} {
			m.talk(5 * time.Second)
			outage.Store(true)
			m.mem.Stall()
			dials.Store(0)
			m.talk(c.lasts)
			outage.Store(false)
			if made := dials.Load(); made > c.dials {
				m.Errorf("%d dials in an outage of %v", made, c.lasts)
			}
			if pause := m.talk(12 * time.Second); pause > c.late {
				m.Errorf("after an outage of %v, messages resumed %v late", c.lasts, pause)
			}
		}
	})
}

// The outage ends during a search. The relay's dial gets through, and the search's own direct dial stays silent.
func TestSearchTakesNoRelayAfterAnOutage(t *testing.T) {
	var outage atomic.Bool
	inMesh(t, 3, func(node byte, c *Config) {
		if node == 1 {
			c.Network = backedOffTo{backedOff{c.Network, &outage}, "host2:"}
		}
	}, func(m *mesh) {
		m.talk(5 * time.Second)
		outage.Store(true)
		m.mem.SetPower("host2", false)
		m.talk(3 * time.Second)
		outage.Store(false)
		m.mem.SetPower("host2", true)
		for range 30 {
			m.talk(100 * time.Millisecond)
			m.wantRoute(0)
		}
	})
}

// backedOffTo is backedOff for the addresses with a prefix.
type backedOffTo struct {
	backedOff
	prefix string
}

func (n backedOffTo) Dial(ctx context.Context, address string) (net.Conn, error) {
	if strings.HasPrefix(address, n.prefix) {
		return n.backedOff.Dial(ctx, address)
	}
	return n.network.Dial(ctx, address)
}
