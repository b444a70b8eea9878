package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
)

var bulkData = bytes.Repeat([]byte("0123456789"), 200_000)

// withoutTLS leaves a node its key, which encrypts by itself.
func withoutTLS(_ byte, c *Config) { c.TLS = nil }

func inClearText(_ byte, c *Config) { c.TLS, c.Key = nil, nil }

// degrade sets the quality of the directions given as "12" for 1 to 2.
func (m *mesh) degrade(q memnet.Quality, directions ...string) {
	for _, d := range directions {
		m.mem.SetQuality("host"+d[:1], "host"+d[1:], q)
	}
}

// wantDegraded checks what node 1 says about node 2. Empty means nothing.
func (m *mesh) wantDegraded(text string) {
	m.Helper()
	got := m.nodes[1].Degraded()
	if text == "" && len(got) > 0 || text != "" && (len(got) != 1 || got[0].Peer != nodeID(2) || !strings.Contains(got[0].Cause.Error(), text)) {
		m.Fatalf("degraded: %v, want %q", got, text)
	}
}

// transfers carry large data from node 1 to node 2, or back. Each is one attempt, which a change of the route may end.
var transfers = map[string]func(context.Context, *mesh) error{
	"message": func(ctx context.Context, m *mesh) error {
		for len(m.handlers[1].events) > 0 {
			<-m.handlers[1].events
		}
		if err := m.nodes[1].Send(nodeID(2), Message{Group: groupID(1), Payload: bulkData}); err != nil {
			return err
		}
		for {
			select {
			case got := <-m.handlers[2].messages:
				if len(got.Payload) == len(bulkData) {
					return nil
				}
			case e := <-m.handlers[1].events:
				if e.err != nil {
					return e.err
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	},
	"request": func(ctx context.Context, m *mesh) error {
		_, err := m.nodes[1].Call(ctx, nodeID(2), 1, bulkData)
		return err
	},
	"stream": func(ctx context.Context, m *mesh) error {
		stream, err := m.nodes[1].Fetch(ctx, nodeID(2), nil)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, stream)
		return errors.Join(err, stream.Close())
	},
}

// transfer repeats a transfer until it succeeds, for at most limit.
func (m *mesh) transfer(name string, limit time.Duration) {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), limit)
	defer cancel()
	for err := transfers[name](ctx, m); err != nil; err = transfers[name](ctx, m) {
		if pace.Sleep(ctx, 100*time.Millisecond) != nil {
			m.Fatalf("no %s within %s: %v", name, limit, err)
		}
	}
}

func serveLarge(_ byte, c *Config) {
	c.Handler.(*recorder).onStream = func(_ context.Context, _ id.Node, _ []byte, w io.Writer) error {
		_, err := w.Write(bulkData)
		return err
	}
}

func TestBlackHoleGetsSmallSegments(t *testing.T) {
	long.Medium(t)
	t.Run("ordinary frames", func(t *testing.T) { testBlackHole(t, memnet.Quality{MaxPayload: 1360}) })
	t.Run("jumbo frames", func(t *testing.T) { testBlackHole(t, memnet.Quality{MaxPayload: 8448, Segment: 8949}) })
}

func testBlackHole(t *testing.T, hole memnet.Quality) {
	for name, c := range map[string]struct {
		transfer string
		hole     []string
		tune     func(byte, *Config)
		extra    time.Duration // for the round trips of TLS in three handshakes
	}{
		"messages":             {"message", []string{"12"}, inClearText, 0},
		"requests":             {"request", []string{"12"}, inClearText, 0},
		"answers":              {"request", []string{"21"}, inClearText, 0},
		"streams":              {"stream", []string{"21"}, inClearText, 0},
		"messages, with a key": {"message", []string{"12"}, withoutTLS, 0},
		"answers, with a key":  {"request", []string{"21"}, withoutTLS, 250 * time.Millisecond},
		"handshakes of TLS":    {"message", []string{"12", "21"}, nil, 0},
		"streams, under TLS":   {"stream", []string{"12", "21"}, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			// The third node offers a relay, which must not be taken for a stalled handshake.
			inMesh(t, 3, func(n byte, cfg *Config) {
				if serveLarge(n, cfg); c.tune != nil {
					c.tune(n, cfg)
				}
			}, func(m *mesh) {
				m.talk(3 * time.Second)
				m.degrade(hole, c.hole...)
				m.transfer(c.transfer, 7*time.Second+c.extra)
				if pause := m.talk(2 * time.Minute); pause > time.Second {
					m.Errorf("messages paused for %v", pause)
				}
				m.transfer(c.transfer, time.Second)
				m.wantDegraded("small TCP segments")
				m.degrade(memnet.Quality{}, c.hole...)
				m.talk(10 * time.Second)
				m.wantDegraded("")
			})
		})
	}
}

// narrowHole loses small segments too. No handshake of TLS passes it, so for nodes with a key the link is down.
var narrowHole = memnet.Quality{MaxPayload: 400}

func TestBlackHoleIsBypassed(t *testing.T) {
	for name, c := range map[string]struct {
		tune     func(byte, *Config)
		degraded string
	}{"clear text": {inClearText, "relays"}, "key": {withoutTLS, ""}} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 3, c.tune, func(m *mesh) {
				m.talk(3 * time.Second)
				m.degrade(narrowHole, "12", "21")
				m.transfer("message", 8*time.Second)
				m.talk(time.Minute)
				m.transfer("message", time.Second)
				m.wantRoute(3)
				m.wantDegraded(c.degraded)
			})
		})
	}
}

func TestHeartbeatsStopWhereNothingLargePasses(t *testing.T) {
	for name, c := range map[string]struct {
		tune      func(byte, *Config)
		callsPass bool
	}{"clear text": {inClearText, true}, "key": {withoutTLS, false}} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 3, c.tune, func(m *mesh) {
				m.talk(3 * time.Second)
				m.degrade(narrowHole, "12", "13")
				if err := m.nodes[1].Send(nodeID(2), Message{Group: groupID(1), Payload: bulkData}); err != nil {
					m.Fatal(err)
				}
				if pause := m.talk(time.Minute); pause < 54*time.Second {
					m.Errorf("heartbeats paused for only %v", pause)
				}
				m.wantDegraded("on every path")
				if err := m.call(time.Second); (err == nil) != c.callsPass {
					m.Errorf("a small call: %v", err)
				}
				m.degrade(memnet.Quality{}, "12", "13")
				m.transfer("message", 8*time.Second)
				m.wantDegraded("")
			})
		})
	}
}

func TestSlowLinksAreNoBlackHoles(t *testing.T) {
	long.Medium(t)
	for name, c := range map[string]struct {
		rate    int
		latency time.Duration
		want    string
	}{
		"thin":    {rate: 20_000, want: "messages take"},
		"loaded":  {rate: 1 << 20},
		"distant": {latency: 1500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 2, nil, func(m *mesh) {
				m.degrade(memnet.Quality{Rate: c.rate}, "12", "21")
				m.mem.SetLatency("host1", "host2", c.latency)
				m.talk(20 * time.Second)
				for range 60 {
					_ = m.nodes[1].Send(nodeID(2), Message{Group: groupID(1), Payload: bulkData[:1<<20]}) // the queue may be full
					if m.talk(time.Second); c.want == "" {
						m.wantDegraded("")
					}
				}
				m.wantDegraded(c.want)
				for len(m.handlers[1].events) > 0 {
					if e := <-m.handlers[1].events; e.err != nil {
						m.Error(e)
					}
				}
			})
		})
	}
}

// A firewall that forgets one connection leaves the path as it is.
func TestStalledConnectionIsReplaced(t *testing.T) {
	inMesh(t, 3, withoutTLS, func(m *mesh) {
		m.talk(3 * time.Second)
		m.transfer("message", time.Second)
		m.degrade(memnet.Quality{MaxPayload: 1360}, "12")
		if err := m.nodes[1].Send(nodeID(2), Message{Group: groupID(1), Payload: bulkData[:2000]}); err != nil {
			m.Fatal(err)
		}
		m.talk(time.Second)
		m.degrade(memnet.Quality{MaxPayload: 1500}, "12") // only that segment stays lost
		m.transfer("message", 5*time.Second)
		m.wantDegraded("")
	})
}
