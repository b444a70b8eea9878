package liveness

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// All in ticks.
const (
	// overdueTicks of silence are a reason to prepare for an election.
	overdueTicks = 2
	// minSilence, plus two round trips, outlasts one TCP retransmission timeout at the default tick.
	minSilence = 3
	// followTicks is how long a node is monitored after the last Follow.
	followTicks = 100
	// overduePause separates two reports that one node is overdue. Idle connections last longer.
	overduePause = 200
	// stallDecay is how long it takes to forget one tick of a stall.
	stallDecay = 100
)

// nearRoundTrips is how many round trips a near node may be silent for. Election timeouts last as many.
const nearRoundTrips = 5

// sparsePeriod is the number of ticks from one ping of an idle node to the next, given its timeout.
func sparsePeriod(timeout int) int { return max(timeout/2, 1) }

// Silence suspects nodes that stop sending: a distant one before an election timeout has passed, and a near
// one after the shortest election timeout. Near nodes are monitored only where groups save heartbeats, or
// for sessions that expire early.
//
// The host pings each monitored node on every tick, so a tick without any message from it means that
// the round trip has grown. The limit follows the round trip and the longest recent stall. Silence
// counts the host's own punctual ticks rather than time, so a paused or starved host suspects nobody.
//
// A node that only quiesced groups rely on is idle. It gets sparse pings until an answer is overdue, and the pause
// between them does not count as silence.
//
// It is safe for concurrent use, but calls of Tick and Pinged must not overlap.
type Silence struct {
	cfg *hostenv.Config

	mu    sync.Mutex                   // held to replace nodes
	nodes atomic.Pointer[[]*monitored] // copy on write, ordered by node
	some  atomic.Bool                  // some node is suspected

	tickedAt time.Time
}

type monitored struct {
	node                       id.Node
	heard, followed, suspected atomic.Bool // the first two: since the last tick
	streaming                  atomic.Bool // a message of a group has come since the last tick

	// Written by Tick, and counted in ticks.
	steady         atomic.Int64 // since the node was last overdue
	suspectedAfter atomic.Int64 // the silence that led to the latest suspicion

	// Owned by Tick, and counted in ticks.
	age, nextOverdue int64
	busyUntil, until int64 // the node is idle after the first, and dropped after the second
	nextPing         int64 // while it is idle
	sparseUntil      int64 // answers to sparse pings may arrive until then
	excused          int   // ticks without a message that do not count yet
	silent           int
	stall            int // the longest recent silence that ended
}

// Findings are the result of one tick.
type Findings struct {
	Ping      []id.Node
	Overdue   []id.Node // may be suspected soon
	Suspected []id.Node // from this tick on
}

// NewSilence returns a detector that monitors no node yet.
func NewSilence(cfg *hostenv.Config) *Silence {
	s := &Silence{cfg: cfg}
	s.nodes.Store(new([]*monitored))
	return s
}

// find returns a node's entry, or nil, and its position.
func (s *Silence) find(node id.Node) (*monitored, int) {
	nodes := *s.nodes.Load()
	i, ok := slices.BinarySearchFunc(nodes, node, func(m *monitored, n id.Node) int { return m.node.Compare(n) })
	if !ok {
		return nil, i
	}
	return nodes[i], i
}

// Follow starts or renews the monitoring of a node, if it is distant.
func (s *Silence) Follow(node id.Node) {
	if s.IsDistant(node) {
		s.FollowAny(node)
	}
}

// IsDistant reports whether a node is across a WAN link, so that its limit follows the round trip.
func (s *Silence) IsDistant(node id.Node) bool {
	return s.cfg.Distant != nil && s.cfg.RTT != nil && s.cfg.Distant(node)
}

// FollowAny starts or renews the monitoring of a node, near or distant. Only the first call in a tick takes the lock.
func (s *Silence) FollowAny(node id.Node) {
	if node == s.cfg.Node {
		return
	}
	if m, _ := s.find(node); m == nil || !m.followed.Load() {
		s.monitor(node, true)
	}
}

// Pinged says that the watch has pinged a voter's node for the next Tick. That starts or renews its monitoring, if it is distant.
func (s *Silence) Pinged(node id.Node, sparse bool) {
	if !s.IsDistant(node) {
		return
	}
	m := s.monitor(node, false)
	next := m.age + 1
	m.until, m.nextPing = next+followTicks, next
	if !sparse {
		m.busyUntil = max(m.busyUntil, next+1)
	}
}

func (s *Silence) monitor(node id.Node, follow bool) *monitored {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, i := s.find(node)
	if m == nil {
		m = &monitored{node: node}
		m.heard.Store(true) // it has not been pinged yet
		m.followed.Store(follow)
		s.nodes.Store(new(slices.Insert(slices.Clone(*s.nodes.Load()), i, m)))
	}
	if follow {
		m.followed.Store(true)
	}
	return m
}

// Heard notes any message from a node, which ends a suspicion at once. It takes no lock.
func (s *Silence) Heard(node id.Node) {
	if m, _ := s.find(node); m != nil && !m.heard.Load() {
		m.heard.Store(true)
	}
}

// HeardGroup is Heard for a message of a group. More are likely to follow, so a distant node needs no ping at the next tick.
func (s *Silence) HeardGroup(node id.Node) {
	m, _ := s.find(node)
	if m == nil || m.heard.Load() && m.streaming.Load() {
		return
	}
	m.heard.Store(true)
	m.streaming.Store(true)
}

// Any reports whether some node was suspected at the last tick.
func (s *Silence) Any() bool { return s.some.Load() }

// Suspects reports whether a node has been silent for longer than its limit.
func (s *Silence) Suspects(node id.Node) bool {
	m, _ := s.find(node)
	return m != nil && !m.heard.Load() && m.suspected.Load()
}

// Witnesses reports whether one node has been heard, without being overdue, for as long as it took to suspect
// another. The suspect's silence is then not caused by an outage of this host's own links.
func (s *Silence) Witnesses(witness, suspect id.Node) bool {
	w, _ := s.find(witness)
	m, _ := s.find(suspect)
	return w != nil && m != nil && w.steady.Load() >= m.suspectedAfter.Load()
}

// Tick counts a tick of the host.
func (s *Silence) Tick(now time.Time) (f Findings) {
	late := now.Sub(s.tickedAt) >= 2*s.cfg.TickInterval
	s.tickedAt = now
	some := false
	for _, m := range *s.nodes.Load() {
		m.count(late, s.cfg.ElectionTicks)
		if m.age >= m.until {
			s.drop(m)
			continue
		}
		if s.schedulePing(m) {
			f.Ping = append(f.Ping, m.node)
		}
		if m.silent >= overdueTicks && m.age >= m.nextOverdue {
			m.nextOverdue = m.age + overduePause
			f.Overdue = append(f.Overdue, m.node)
		}
		if s.isOverLimit(m) && !m.suspected.Load() {
			m.suspectedAfter.Store(int64(m.silent))
			m.suspected.Store(true)
			f.Suspected = append(f.Suspected, m.node)
		}
		some = some || m.suspected.Load()
	}
	s.some.Store(some)
	return f
}

// schedulePing reports whether this tick pings a node.
func (s *Silence) schedulePing(m *monitored) bool {
	// On a link that stalls, an omitted ping would add to the next silence.
	streaming := m.streaming.Swap(false) && m.stall == 0 && s.IsDistant(m.node)
	if m.age >= m.busyUntil {
		rtt, _ := s.cfg.RTT(m.node) // only distant nodes are ever idle
		m.sparseUntil = m.age + int64(rtt/s.cfg.TickInterval) + 1
		if m.silent == 0 && m.age < m.nextPing {
			return false
		}
	}
	if streaming {
		return false
	}
	m.nextPing = m.age + int64(sparsePeriod(s.cfg.ElectionTicks))
	return true
}

func (m *monitored) count(late bool, electionTicks int) {
	if m.age++; m.followed.Swap(false) {
		m.busyUntil, m.until = m.age+followTicks, m.age+followTicks
	}
	if m.age%stallDecay == 0 {
		m.stall = max(m.stall-1, 0)
	}
	switch {
	case m.heard.Load():
		if m.silent < 2*electionTicks { // anything longer was an outage
			m.stall = max(m.stall, m.silent)
		}
		m.silent, m.excused = 0, 0
		if m.age >= m.busyUntil || m.age <= m.sparseUntil {
			m.excused = sparsePeriod(electionTicks) - 1
		}
		m.suspected.Store(false) // first, because Suspects reads in the opposite order
		m.heard.Store(false)
	case late && !m.suspected.Load():
		m.silent = 0 // pings were not sent, and answers may be waiting unread
	case m.excused > 0:
		m.excused--
	default:
		m.silent++
	}
	if m.silent >= overdueTicks {
		m.steady.Store(0)
	} else {
		m.steady.Add(1)
	}
}

func (s *Silence) isOverLimit(m *monitored) bool {
	if m.silent <= 2*m.stall {
		return false
	}
	var rtt time.Duration
	known := false
	if s.cfg.RTT != nil {
		rtt, known = s.cfg.RTT(m.node)
	}
	if !s.IsDistant(m.node) {
		silence := time.Duration(m.silent) * s.cfg.TickInterval
		return m.silent >= s.cfg.ElectionTicks && silence >= nearRoundTrips*rtt
	}
	floor := max(minSilence, s.cfg.ElectionTicks/3)
	return known && time.Duration(m.silent-floor)*s.cfg.TickInterval >= 2*rtt
}

func (s *Silence) drop(m *monitored) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, i := s.find(m.node)
	s.nodes.Store(new(slices.Delete(slices.Clone(*s.nodes.Load()), i, i+1)))
}
