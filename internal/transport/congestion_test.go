package transport

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// A script has one character per sample: . clean, l a loss, q a loss behind a full queue, r more retransmissions for the
// same loss, h a loss after which the window still carries the load, w a backlog without a loss.
func TestLossyLink(t *testing.T) {
	t.Parallel()
	const backlog = 256 << 10 // what Linux holds back at most
	rare := "l" + strings.Repeat(".", cleanSamples)
	for script, want := range map[string]bool{"..l...l..l": true, "lll": true, "l..l....": false, "q.q.q.q": false, "lrrrrr": false, "h.h.h.h": false, "h.h.h..w": true, "wwww": false, rare + rare + rare: false} {
		var c losses
		s, lossy := tcpSample{minRTT: 30 * time.Millisecond, window: 40, segment: 1448}, false
		for _, step := range script {
			if s.rtt = s.minRTT; step == 'q' {
				s.rtt *= 2
			}
			if step != '.' && step != 'w' {
				s.retransmits++
			}
			if s.unsent = backlog; step == 'h' || step == '.' {
				s.unsent = 10 << 10
			}
			if step == 'l' || step == 'q' || step == 'h' {
				s.threshold++
			}
			lossy = lossy || c.observe(s, lossBytes)
		}
		if lossy != want {
			t.Errorf("%s: lossy: %t", script, lossy)
		}
	}
}

// slowStart models the window of a connection with a round trip of 100 ms, for writes that do not overlap.
type slowStart struct {
	congestion
	now       time.Time
	keeps     bool // net.ipv4.tcp_slow_start_after_idle is 0
	lacksBBR  bool
	refusals  int
	algorithm string
	state     tcpSample
	wroteAt   time.Time
}

func newSlowStart(keeps bool) *slowStart {
	const trip = 100 * time.Millisecond
	return &slowStart{now: time.Unix(1, 0), keeps: keeps, algorithm: "cubic", state: tcpSample{rtt: trip, minRTT: trip, window: initialWindow, segment: 1448}}
}

func (s *slowStart) sample() (tcpSample, bool) { return s.state, true }
func (s *slowStart) useAlgorithm(name string)  { s.algorithm = name }

func (s *slowStart) useBBR() (replaced string, _ error) {
	if s.lacksBBR {
		s.refusals++
		return "", errors.ErrUnsupported
	}
	replaced, s.algorithm = s.algorithm, "bbr"
	return replaced, nil
}

// write writes so many bytes after each pause, for d.
func (s *slowStart) write(bytes uint32, pause, d time.Duration) {
	for end := s.now.Add(d); s.now.Before(end); {
		s.now = s.now.Add(pause)
		if s.algorithm == "cubic" && !s.keeps && s.now.Sub(s.wroteAt) > time.Second {
			s.state.window = initialWindow
		}
		packets := bytes/s.state.segment + 1
		s.state.inFlight = min(packets, s.state.window)
		s.state.unsent = bytes - min(bytes, s.state.inFlight*s.state.segment)
		s.wrote(s, int(bytes), func() time.Time { return s.now })
		s.state.window, s.wroteAt = max(s.state.window, packets), s.now
	}
}

func TestAlgorithmFollowsTheTraffic(t *testing.T) {
	t.Parallel()
	want := func(s *slowStart, algorithm, after string) {
		t.Helper()
		if s.algorithm != algorithm {
			t.Errorf("%s after %s", s.algorithm, after)
		}
	}
	for _, size := range []uint32{16 << 10, 256 << 10} {
		s := newSlowStart(false)
		s.write(size, 2*time.Second, 2*time.Second)
		want(s, "cubic", "the first large write")
		s.write(size, 2*time.Second, time.Minute)
		want(s, "bbr", "occasional large writes")
		s.write(100, time.Second, time.Minute)
		want(s, "bbr", "rare small writes")
		s.write(1<<10, time.Millisecond, 2*minCalm+time.Second)
		want(s, "cubic", "steady small writes")

		s.write(size, 2*time.Second, 4*time.Second)
		s.write(1<<10, time.Millisecond, minCalm+time.Second)
		want(s, "bbr", "CUBIC has failed again")

		s = newSlowStart(true)
		s.write(size, 2*time.Second, time.Minute)
		want(s, "cubic", "large writes on a host that keeps its windows")
	}
}

func TestBBRIsUsedOnceItsModuleIsLoaded(t *testing.T) {
	t.Parallel()
	s := newSlowStart(false)
	s.lacksBBR = true
	if s.write(256<<10, 2*time.Second, 3*refusalPause); s.refusals != 3 {
		t.Errorf("the host was asked %d times in three pauses", s.refusals)
	}
	s.lacksBBR = false
	if s.write(256<<10, 2*time.Second, refusalPause); s.algorithm != "bbr" {
		t.Errorf("the connection stays with %s", s.algorithm)
	}
}

func TestLackOfBBREnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var tr Transport
		far, near, unknown := nodeID(1), nodeID(2), nodeID(3)
		tr.peers.Store(&map[id.Node]*peer{far: {}, near: {}})
		for cause, end := range map[string]func(){
			"BBR is granted": func() { tr.noteBBR(far, false) },
			"no write waits": func() { time.Sleep(refusalMemory) },
		} {
			if tr.noteBBR(far, true); !tr.LacksBBR(far) || tr.LacksBBR(near) || tr.LacksBBR(unknown) {
				t.Error("the refusal is not reported for its link alone")
			}
			if end(); tr.LacksBBR(far) {
				t.Errorf("the refusal is still reported although %s", cause)
			}
		}
	})
}

func TestEveryKindOfConnectionIsSampled(t *testing.T) {
	for name := range transfers {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 3, serveLarge, func(m *mesh) {
				m.mem.Partition("host1", "host2")
				m.talk(10 * time.Second)
				var sampled atomic.Bool
				ctx, stop := context.WithCancel(m.Context())
				var watching sync.WaitGroup
				watching.Go(func() {
					for pace.Sleep(ctx, 10*time.Millisecond) == nil {
						sampled.Store(sampled.Load() || hasSampled(m.nodes[1].findPeer(nodeID(2))) || hasSampled(m.nodes[2].findPeer(nodeID(1))))
					}
				})
				m.transfer(name, 5*time.Second)
				stop()
				if watching.Wait(); !sampled.Load() {
					m.Error("no relayed connection was looked at for losses")
				}
			})
		})
	}
}

func hasSampled(p *peer) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		c := &l.c.congestion
		c.mu.Lock()
		sampled := c.losses.last.packets > 0
		c.mu.Unlock()
		if sampled {
			return true
		}
	}
	return false
}
