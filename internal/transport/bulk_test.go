package transport

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
)

// importer sends numbered messages of group 1 from node 1 to node 2, and checks their order.
type importer struct {
	*mesh
	sent, received uint64
	slowest        time.Duration // of the small messages of group 2
}

func newImporter(m *mesh) *importer {
	m.talk(6 * time.Second) // the peer becomes distant
	return &importer{mesh: m}
}

// run keeps a window of large messages in flight for d, and sends a small one of another group every 10 ms.
func (x *importer) run(d time.Duration, window uint64) {
	x.Helper()
	x.slowest = 0
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for x.sent-x.received < window && x.nodes[1].Send(nodeID(2), numbered(1, x.sent, 64<<10)) == nil {
			x.sent++
		}
		_ = x.nodes[1].Send(nodeID(2), numbered(2, uint64(time.Now().UnixNano()), 8)) // fails only after a fault
		for len(x.handlers[2].messages) > 0 {
			switch m := <-x.handlers[2].messages; {
			case m.Urgent || len(m.Payload) < 8:
			case m.Group == groupID(2):
				x.slowest = max(x.slowest, time.Since(time.Unix(0, int64(number(m)))))
			case number(m) != x.received:
				x.Fatalf("message %d arrives where %d is due", number(m), x.received)
			default:
				x.received++
			}
		}
	}
}

func (x *importer) isOnBulk() bool {
	l := &x.nodes[1].findPeer(nodeID(2)).bulk
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.flows[groupID(1)] != nil && l.flows[groupID(1)].on == &l.out
}

func TestBulkDelaysNoOtherGroup(t *testing.T) {
	long.Medium(t)
	for name, relayed := range map[string]bool{"direct": false, "relayed": true} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 3, withoutTLS, func(m *mesh) {
				oneWay := 25 * time.Millisecond
				if relayed {
					m.mem.Partition("host1", "host2")
					m.talk(10 * time.Second)
					oneWay *= 2
				}
				x := newImporter(m)
				x.run(time.Second, 0) // connects
				x.run(time.Second, 64)
				before := x.received
				if x.run(300*time.Millisecond, 64); x.slowest > oneWay+10*time.Millisecond || x.received-before < 100 {
					m.Errorf("a small message takes %v beside %d large ones", x.slowest, x.received-before)
				}
				if x.run(bulkCalm+3*time.Second, 0); x.isOnBulk() || x.received != x.sent {
					m.Errorf("%d of %d messages have arrived; still on the connection for bulk: %t", x.received, x.sent, x.isOnBulk())
				}
			})
		})
	}
}

// On a thin link, the group's small messages are in flight for long whenever it moves.
func TestGroupKeepsItsOrderAcrossMoves(t *testing.T) {
	long.Medium(t)
	inMesh(t, 2, withoutTLS, func(m *mesh) {
		x := newImporter(m)
		for range 2 {
			m.degrade(memnet.Quality{Rate: 2 << 20}, "12")
			if x.run(3*time.Second, 48); !x.isOnBulk() {
				m.Fatal("the group has not moved")
			}
			x.run(2*time.Second, 2)
			m.degrade(memnet.Quality{Rate: 256 << 10}, "12")
			if x.run(bulkCalm+5*time.Second, 2); x.isOnBulk() {
				m.Fatal("the group has not moved back")
			}
		}
		if x.run(5*time.Second, 0); x.received != x.sent {
			m.Errorf("%d of %d messages have arrived", x.received, x.sent)
		}
	})
}

func TestBulkStaysWithANearPeer(t *testing.T) {
	long.Medium(t)
	inMesh(t, 2, withoutTLS, func(m *mesh) {
		x := newImporter(m)
		x.run(time.Second, 0)
		m.mem.SetLatency("host1", "host2", time.Millisecond)
		m.talk(2 * time.Second)
		if x.run(500*time.Millisecond, 64); x.isOnBulk() || m.nodes[1].findPeer(nodeID(2)).bulk.out.hasWriter.Load() {
			m.Error("a connection for bulk was dialed")
		}
	})
}

func TestGroupThatDelaysNobodyStays(t *testing.T) {
	inMesh(t, 2, withoutTLS, func(m *mesh) {
		x := newImporter(m)
		x.run(time.Second, 0) // connects
		if x.run(3*time.Second, 2); x.isOnBulk() || x.received < 100 || x.slowest > 35*time.Millisecond {
			m.Errorf("after %d large messages, beside which a small one takes %v: moved: %t", x.received, x.slowest, x.isOnBulk())
		}
	})
}

func TestLostBulkIsReported(t *testing.T) {
	inMesh(t, 2, withoutTLS, func(m *mesh) {
		x := newImporter(m)
		x.run(500*time.Millisecond, 64)
		for len(m.handlers[1].events) > 0 {
			<-m.handlers[1].events
		}
		m.mem.Reset("host1", "host2")
		if e := await(m, m.handlers[1].events, "PeerDown"); e.err == nil {
			m.Fatalf("got %v", e)
		}
		m.talk(3 * time.Second)
		x.received = x.sent
		if x.run(time.Second, 1); x.received < x.sent-1 || x.nodes[1].Stats().MessagesReceived == 0 {
			m.Errorf("%d of %d messages have arrived", x.received, x.sent)
		}
	})
}

func TestBlackHoleOpensUnderBulk(t *testing.T) {
	inMesh(t, 2, withoutTLS, func(m *mesh) {
		x := newImporter(m)
		x.run(time.Second, 0) // connects
		if x.run(500*time.Millisecond, 64); !x.isOnBulk() {
			m.Fatal("the group has not moved")
		}
		x.run(500*time.Millisecond, 0)
		m.degrade(memnet.Quality{MaxPayload: 1360}, "12")
		m.transfer("message", 8*time.Second)
		m.wantDegraded("small TCP segments")
	})
}
