package transport

import (
	"bytes"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// meshOneWay is the latency between two nodes of a mesh.
const meshOneWay = 25 * time.Millisecond

// keepConnected has nodes 1 and 2 ask for spares to one another every five seconds.
func (m *mesh) keepConnected(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Second) {
		m.nodes[1].KeepConnected(nodeID(2))
		m.nodes[2].KeepConnected(nodeID(1))
	}
}

// delivery returns how long a message from node 1 takes to reach node 2.
func (m *mesh) delivery(urgent bool) time.Duration {
	m.Helper()
	began := time.Now()
	if err := m.nodes[1].Send(nodeID(2), Message{Group: groupID(1), Payload: []byte("vote"), Urgent: urgent}); err != nil {
		m.Fatal(err)
	}
	await(m, m.handlers[2].messages, "the message")
	return time.Since(began)
}

func (m *mesh) expectNoHandshake(when string) {
	m.Helper()
	if urgent, ordinary := m.delivery(true), m.delivery(false); max(urgent, ordinary) > meshOneWay {
		m.Errorf("%s, an urgent message took %v, and an ordinary one %v", when, urgent, ordinary)
	}
}

func TestSpareSavesTheHandshake(t *testing.T) {
	inMesh(t, 2, nil, func(m *mesh) {
		m.keepConnected(10 * time.Second)
		before := m.mem.Sent()
		m.keepConnected(5 * time.Minute)
		if perSecond := (m.mem.Sent() - before) / 300; perSecond > 15 {
			m.Errorf("four spares cost %d bytes a second", perSecond)
		}
		m.expectNoHandshake("after five idle minutes")
		m.keepConnected(3 * time.Minute)
		m.expectNoHandshake("after the used connections have been closed as idle")
		time.Sleep(4 * time.Minute)
		if conns, _ := m.mem.Open(); conns > 0 {
			m.Errorf("%d connections stay although nobody asks for them", conns)
		}
	})
}

// A relay could be the leader whose loss the spares are for. And after the cut, nothing may delay the first message.
func TestSpareOnACutLinkHasNoEffect(t *testing.T) {
	for name, cutAfter := range map[string]time.Duration{"while it stands": 10 * time.Second, "in its handshake": 3 * meshOneWay} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 3, nil, func(m *mesh) {
				m.nodes[1].KeepConnected(nodeID(2))
				time.Sleep(cutAfter)
				m.mem.Partition("host1", "host2")
				for range 20 {
					m.keepConnected(5 * time.Second)
					m.wantRoute(0)
				}
				if len(m.handlers[1].events)+len(m.handlers[3].events) > 0 {
					m.Errorf("node 1 has reported %d events, and node 3 %d", len(m.handlers[1].events), len(m.handlers[3].events))
				}
				m.nodes[1].KeepConnected(nodeID(2)) // this dial is in flight when the message comes
				time.Sleep(time.Second)
				m.mem.Heal("host1", "host2")
				if took := m.delivery(true); took > 10*meshOneWay {
					m.Errorf("the first message after the cut took %v", took)
				}
				time.Sleep(10 * time.Second)
				if took := m.delivery(true); took > meshOneWay {
					m.Errorf("the next one took %v", took)
				}
			})
		})
	}
}

// TCP would deliver the next message only with its next retransmission of the ping.
func TestSpareWithALatePingIsClosed(t *testing.T) {
	inMesh(t, 2, nil, func(m *mesh) {
		m.keepConnected(10 * time.Second)
		m.mem.Stall()
		m.keepConnected(35 * time.Second)
		m.expectNoHandshake("after a stall")
	})
}

func TestBrokenSpareIsNotUsed(t *testing.T) {
	inMesh(t, 2, nil, func(m *mesh) {
		m.keepConnected(10 * time.Second)
		m.mem.Reset("host1", "host2")
		time.Sleep(time.Second)
		m.delivery(true)
	})
}

// Such a sample would lengthen the election timeouts for as long as the connection is idle.
func TestSpareTakenDuringAStallMeasuresTheLinkAfterIt(t *testing.T) {
	inMesh(t, 2, nil, func(m *mesh) {
		m.keepConnected(10 * time.Second)
		m.mem.SetLatency("host1", "host2", 400*time.Millisecond)
		time.AfterFunc(100*time.Millisecond, func() { m.mem.SetLatency("host1", "host2", meshOneWay) })
		m.delivery(true)
		time.Sleep(5 * time.Second)
		if rtt, known := m.nodes[1].RTT(nodeID(2)); !known || rtt != 2*meshOneWay {
			m.Errorf("the round trip is %v, known: %t", rtt, known)
		}
	})
}

// The spare's listener is no longer the node's process, but nothing has closed the spare yet.
func TestSpareToAnEarlierProcessIsNotUsed(t *testing.T) {
	inMesh(t, 2, nil, func(m *mesh) {
		m.keepConnected(5 * time.Second)
		m.mem.Stall() // so that node 1 does not see the spare end
		cfg := m.nodes[2].cfg
		closeTransport(m, m.nodes[2])
		cfg.Incarnation++
		cfg.Port = portOf(m, m.nodes[2])
		next, err := New(cfg)
		if err != nil {
			m.Fatal(err)
		}
		defer closeTransport(m, next)
		if _, err := next.Call(m.Context(), nodeID(1), 1, nil); err != nil {
			m.Fatal(err)
		}
		if took := m.delivery(true); took > 10*meshOneWay {
			m.Errorf("the first message to the new process took %v", took)
		}
	})
}

func portOf(t testing.TB, tr *Transport) int {
	t.Helper()
	_, text, err := net.SplitHostPort(tr.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return port
}

func (m *mesh) expectNoPeerDown() {
	m.Helper()
	for n, h := range m.handlers {
		for len(h.events) > 0 {
			if e := <-h.events; e.err != nil {
				m.Errorf("node %d: %v", n, e)
			}
		}
	}
}

// A firewall has forgotten the spare, and new connections work.
func TestDeadSpareIsReplaced(t *testing.T) {
	inMesh(t, 2, nil, func(m *mesh) {
		m.keepConnected(5 * time.Second)
		m.mem.Stall()
		began := time.Now()
		if err := m.nodes[1].Send(nodeID(2), Message{Group: groupID(1), Payload: []byte("lost"), Urgent: true}); err != nil {
			m.Fatal(err)
		}
		for await(m, m.handlers[1].events, "the report of the loss").err == nil {
		}
		if took := time.Since(began); took > 500*time.Millisecond {
			m.Errorf("the loss was reported after %v", took)
		}
		time.Sleep(meshOneWay) // the backoff
		if took := m.delivery(true); took > meshOneWay {
			m.Errorf("the next message took %v", took)
		}
	})
}

func TestSpareTakenDuringAnOutageLosesNothing(t *testing.T) {
	inMesh(t, 2, nil, func(m *mesh) {
		const outage = 1200 * time.Millisecond
		m.keepConnected(5 * time.Second)
		m.mem.Partition("host1", "host2")
		time.AfterFunc(outage, func() { m.mem.Heal("host1", "host2") })
		if took := m.delivery(true); took > outage+meshOneWay {
			m.Errorf("the message took %v", took)
		}
		time.Sleep(time.Second)
		m.expectNoPeerDown()
		if ends, _ := m.mem.Open(); ends != 2*4 {
			m.Errorf("%d ends of connections are open, want those of the four spares", ends)
		}
	})
}

func TestSoundSpareCostsNoDial(t *testing.T) {
	var dials atomic.Int64
	inMesh(t, 2, func(_ byte, c *Config) {
		c.Network = redirected{c.Network, func(address string) string { dials.Add(1); return address }}
	}, func(m *mesh) {
		m.keepConnected(5 * time.Second)
		dials.Store(0)
		m.expectNoHandshake("at first")
		time.Sleep(2 * time.Second)
		if n := dials.Load(); n != 0 {
			m.Errorf("%d dials", n)
		}
	})
}

// A dialer drops the handshake of a spare when a message needs a connection first.
func TestAbandonedHandshakeIsNoRefusal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := memCluster(t, newMemNetwork())
		var log bytes.Buffer
		listening, dialing := c.config(1, newRecorder()), c.config(2, newRecorder())
		listening.Key, dialing.Key = oldKey, oldKey
		listening.Logger = slog.New(slog.NewTextHandler(&log, nil))
		listener := c.start(listening)
		me, err := c.start(dialing).dialer(purposeMessages)
		if err != nil {
			t.Fatal(err)
		}
		raw := rawDial(t, listener, c.network(nodeID(2)))
		conn, err := me.startTLS(t.Context(), raw, listener.Addr().String(), nodeID(1), readBuffer)
		if err != nil {
			t.Fatal(err)
		}
		h := hello{cluster: clusterID(1), from: nodeID(2), target: nodeID(1), incarnation: 1, purpose: purposeMessages, keyed: true}
		if r, err := exchange(conn, appendRecord(nil, recordHello, h.append(nil))); err != nil || r.kind != recordChallenge {
			t.Fatalf("the answer is a record of kind %d: %v", r.kind, err)
		}
		closeQuietly(raw)
		synctest.Wait()
		if refused := listener.Stats().Refused; refused > 0 || log.Len() > 0 {
			t.Errorf("the listener counts %d refusals, and has logged %q", refused, &log)
		}
	})
}
