package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// mesh is nodes 1 to n, 50 ms apart, of which each may relay for the others.
type mesh struct {
	*testing.T
	mem      *memNetwork
	nodes    map[byte]*Transport
	handlers map[byte]*recorder
}

func inMesh(t *testing.T, n byte, tune func(byte, *Config), test func(*mesh)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &mesh{t, newMemNetwork(), make(map[byte]*Transport), make(map[byte]*recorder)}
		c, secured := memCluster(t, m.mem), testTLS(t)
		secured.ServerName = "127.0.0.1"
		for i := byte(1); i <= n; i++ {
			m.handlers[i] = newRecorder()
			cfg := c.config(i, m.handlers[i])
			cfg.TLS, cfg.Key = secured, bytes.Repeat([]byte{7}, 16)
			cfg.Relays = func(to id.Node) (relays []id.Node) {
				for j := byte(1); j <= n; j++ {
					if j != i && nodeID(j) != to {
						relays = append(relays, nodeID(j))
					}
				}
				return relays
			}
			if tune != nil {
				tune(i, &cfg)
			}
			m.nodes[i] = c.start(cfg)
			for j := byte(1); j < i; j++ {
				m.mem.SetLatency(hostOf(nodeID(i)), hostOf(nodeID(j)), 25*time.Millisecond)
			}
		}
		test(m)
	})
}

// talk sends heartbeats from 1 to 2 and back for d, and returns the longest time in which one side got none.
func (m *mesh) talk(d time.Duration) (pause time.Duration) {
	heard := map[byte]time.Time{1: time.Now(), 2: time.Now()}
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		for from := range heard {
			_ = m.nodes[from].Send(nodeID(3-from), Message{Group: groupID(1), Payload: []byte("beat"), Urgent: true})
			for len(m.handlers[from].messages) > 0 {
				<-m.handlers[from].messages
				heard[from] = time.Now()
			}
			pause = max(pause, time.Since(heard[from]))
		}
	}
	return pause
}

// wantRoute checks how node 1 dials node 2; via 0 is directly.
func (m *mesh) wantRoute(via byte) {
	m.Helper()
	var want []Relayed
	if via != 0 {
		want = []Relayed{{nodeID(2), nodeID(via)}}
	}
	if got := m.nodes[1].Relayed(); !slices.Equal(got, want) {
		m.Fatalf("relayed: %v, want %v", got, want)
	}
}

func (m *mesh) call(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(m.Context(), timeout)
	defer cancel()
	_, err := m.nodes[1].Call(ctx, nodeID(2), 1, nil)
	return err
}

func TestCutLinkIsRelayed(t *testing.T) {
	long.Medium(t)
	for name, cut := range map[string]func(*memNetwork, string, string){"both ways": (*memNetwork).Partition, "one way": (*memNetwork).Cut} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 3, nil, func(m *mesh) {
				m.talk(3 * time.Second)
				cut(m.mem, "host1", "host2")
				if pause := m.talk(10 * time.Second); pause > 4*time.Second {
					m.Errorf("messages paused for %v", pause)
				}
				if pause := m.talk(2 * time.Minute); pause > 200*time.Millisecond {
					m.Errorf("the relayed route paused for %v", pause)
				}
				m.wantRoute(3)
				large := bytes.Repeat([]byte("0123456789"), 300_000)
				stream, err := m.nodes[1].Fetch(m.Context(), nodeID(2), large)
				if err = errors.Join(err, m.call(2*time.Second)); err != nil {
					m.Fatal(err)
				}
				if got, err := io.ReadAll(stream); err != nil || !bytes.Equal(got, large) {
					m.Errorf("fetched %d bytes: %v", len(got), err)
				}
				m.mem.Heal("host1", "host2")
				if pause := m.talk(10 * time.Second); pause > time.Second {
					m.Errorf("the return paused messages for %v", pause)
				}
				m.wantRoute(0)
			})
		})
	}
}

func TestFirstCallFindsARelay(t *testing.T) {
	inMesh(t, 3, func(n byte, c *Config) {
		if n != 1 {
			c.Relays = nil
		}
	}, func(m *mesh) {
		m.mem.Partition("host1", "host2")
		if err := m.call(4 * time.Second); err != nil {
			m.Fatal(err)
		}
		time.Sleep(3 * time.Minute)
		m.wantRoute(0) // an unused peer is not probed for ever
	})
}

func TestFailedRelayIsReplaced(t *testing.T) {
	inMesh(t, 4, nil, func(m *mesh) {
		m.mem.Partition("host1", "host2")
		m.mem.Partition("host4", "host2")
		m.talk(10 * time.Second)
		m.wantRoute(3)
		m.mem.Heal("host4", "host2")
		m.mem.Partition("host3", "host2")
		if pause := m.talk(10 * time.Second); pause > 5*time.Second {
			m.Errorf("messages paused for %v", pause)
		}
		m.wantRoute(4)
	})
}

func TestFlappingLinkStaysRelayed(t *testing.T) {
	long.Medium(t)
	inMesh(t, 3, nil, func(m *mesh) {
		m.talk(3 * time.Second)
		for round := range 8 {
			m.mem.Partition("host1", "host2")
			pause := m.talk(8 * time.Second)
			m.mem.Heal("host1", "host2")
			if pause = max(pause, m.talk(12*time.Second)); round > 2 && pause > 200*time.Millisecond {
				m.Errorf("round %d paused for %v", round, pause)
			}
		}
	})
}

// A node that is cut off from everybody, and then returns, is never relayed.
func TestOutageKeepsTheDirectRoute(t *testing.T) {
	inMesh(t, 3, nil, func(m *mesh) {
		m.talk(3 * time.Second)
		m.mem.Partition("host2", "host1")
		m.mem.Partition("host2", "host3")
		m.talk(4 * time.Second)
		m.mem.Heal("host2", "host1")
		m.mem.Heal("host2", "host3")
		for range 20 {
			m.talk(250 * time.Millisecond)
			m.wantRoute(0)
		}
	})
}

// The relay and the destination each check the dialer's key.
func TestRelayedConnectionsAreAuthenticated(t *testing.T) {
	other := bytes.Repeat([]byte{8}, 16)
	for name, accepts := range map[string]byte{"only the relay accepts": 3, "only the destination accepts": 2} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 3, func(n byte, c *Config) {
				switch n {
				case 1:
					c.Key = other
				case accepts:
					c.OtherKeys = [][]byte{other}
				}
			}, func(m *mesh) {
				m.mem.Partition("host1", "host2")
				if err := m.call(time.Minute); err == nil {
					m.Error("the call went through")
				}
				m.wantRoute(0)
			})
		})
	}
}
