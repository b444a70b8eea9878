package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// thinNetwork is one whose inbound connections carry so many bytes in a second; 0: none.
type thinNetwork struct {
	network
	rate *atomic.Int64
}

func (n thinNetwork) Listen(address string) (net.Listener, error) {
	l, err := n.network.Listen(address)
	return thinListener{l, n.rate}, err
}

type thinListener struct {
	net.Listener
	rate *atomic.Int64
}

func (l thinListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return thinConn{c, l.rate}, err
}

type thinConn struct {
	net.Conn
	rate *atomic.Int64
}

func (c thinConn) Read(b []byte) (int, error) {
	time.Sleep(100 * time.Millisecond) // virtual time, as all below
	for c.rate.Load() == 0 {
		time.Sleep(time.Second) // the link carries nothing
	}
	return c.Conn.Read(b[:min(len(b), int(c.rate.Load()/10))])
}

// A connection that carries less than a frame within the stall time-out is slow, and not dead: what is sent
// again on the next one would never arrive either. One that then carries nothing is given up as ever.
func TestThinConnectionIsKept(t *testing.T) {
	t.Parallel()
	for name, messages := range map[string]uint64{"a ping waits": 1, "a write waits": 8} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := memCluster(t, newMemNetwork())
				var rate atomic.Int64
				rate.Store(10_000)
				defer rate.Store(1 << 20) // lets the reader end
				ha, hb := newRecorder(), newRecorder()
				a, cb := c.start(c.config(1, ha)), c.config(2, hb)
				cb.Network = thinNetwork{cb.Network, &rate}
				c.start(cb)
				send := func() {
					for i := range messages + 1 { // the first ping goes before the first one
						if err := a.Send(nodeID(2), numbered(1, i, 200<<10)); err != nil {
							t.Fatal(err)
						}
					}
				}
				send()
				for i := range messages + 1 {
					if m := await(t, hb.messages, "message"); number(m) != i {
						t.Fatalf("message %d, want %d", number(m), i)
					}
				}
				for len(ha.events) > 0 {
					if e := <-ha.events; e.err != nil {
						t.Fatal(e)
					}
				}
				send()
				time.Sleep(15 * time.Second) // until it is in the midst of a frame
				rate.Store(0)
				silent := time.Now()
				if e := await(t, ha.events, "the end"); e.err == nil || time.Since(silent) > a.cfg.StallTimeout {
					t.Errorf("%v after %s", e, time.Since(silent))
				}
			})
		})
	}
}

// deadNameServer is a network in which the look-up of "name:1" gets no answer.
type deadNameServer struct {
	network
	asked *atomic.Int32
}

func (n deadNameServer) Dial(ctx context.Context, address string) (net.Conn, error) {
	if address != "name:1" {
		return n.network.Dial(ctx, address)
	}
	n.asked.Add(1)
	<-ctx.Done()
	return nil, &net.OpError{Op: "dial", Err: &net.DNSError{Name: "name", IsTimeout: true}}
}

// While a peer's name cannot be looked up, it is dialed where it was seen last; only the first dials wait for the name server.
func TestDialWithoutANameServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := memCluster(t, newMemNetwork())
		var asked atomic.Int32
		ca, hb := c.config(1, newRecorder()), newRecorder()
		ca.Network = deadNameServer{ca.Network, &asked}
		ca.Resolve, ca.LastSeen = func(id.Node) (string, bool) { return "name:1", true }, c.resolve
		a := c.start(ca)
		c.start(c.config(2, hb))
		if err := a.Send(nodeID(2), numbered(1, 1, 8)); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		time.Sleep(time.Second) // a second dial begins while the first one waits
		if _, err := a.Call(t.Context(), nodeID(2), 1, nil); err != nil || time.Since(began) > a.cfg.DialTimeout+time.Second {
			t.Errorf("%v after %s", err, time.Since(began))
		}
		await(t, hb.messages, "message")
		asked.Store(0)
		c.locate(nodeID(2), "host3:1") // where nobody is: then the name is tried again
		for want := range int32(2) {
			if _, err := a.Fetch(t.Context(), nodeID(2), nil); err == nil || asked.Load() != want {
				t.Errorf("%v, after %d look-ups", err, asked.Load())
			}
			time.Sleep(a.cfg.BackoffMax) // virtual time
		}
	})
}

// distantNetwork is a network in which a dial takes a round trip to succeed or to be refused.
type distantNetwork struct{ network }

func (n distantNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	time.Sleep(time.Millisecond) // virtual time
	return n.network.Dial(ctx, address)
}

// While a peer's name leads to where it was, it is dialed where it was seen last. Several dials at once find that out together.
func TestDialWithAStaleName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := memCluster(t, newMemNetwork())
		ca := c.config(1, newRecorder())
		ca.Network = distantNetwork{ca.Network} // both dials begin before either fails
		ca.Resolve, ca.LastSeen = func(id.Node) (string, bool) { return "host3:1", true }, c.resolve
		a := c.start(ca)
		c.start(c.config(2, newRecorder()))
		if err := a.Send(nodeID(2), numbered(1, 1, 8)); err != nil {
			t.Fatal(err)
		}
		if _, err := a.Call(t.Context(), nodeID(2), 1, nil); err == nil {
			t.Fatal("somebody answers at the old address")
		}
		time.Sleep(a.cfg.BackoffMax) // virtual time
		if _, err := a.Call(t.Context(), nodeID(2), 1, nil); err != nil {
			t.Error(err)
		}
	})
}
