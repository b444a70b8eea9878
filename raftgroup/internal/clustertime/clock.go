package clustertime

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// maxPeers is how many peers are probed: those with the lowest IDs, so that all hosts use the same clocks.
	// A client leaves out the other clients, or the oldest of them would have connections to all.
	maxPeers      = 6
	probeInterval = 2 * time.Second
	// distantProbeInterval replaces that across a WAN link. A step of the local clock still has all peers probed at once.
	distantProbeInterval = 10 * time.Second
	// settleTime is how long a host waits at first for clocks that would break a tie.
	settleTime = time.Second
	// maxLeap is how far a host without peers advances a log before settleTime has passed.
	maxLeap = time.Minute
	// maxRoundTrip discards replies that say too little, such as those that waited in a paused process.
	maxRoundTrip = 5 * time.Second
	// maxAge is how long the clock of a silent peer keeps its vote.
	maxAge = 10 * time.Minute
	// minStep is the smallest change of cluster time, against the monotonic clock, that Tick reports.
	minStep = 20 * time.Millisecond
)

// Clock is one host's view of cluster time. It is safe for concurrent use.
type Clock struct {
	env *hostenv.Env

	mu        sync.Mutex
	startedAt time.Time // zero: nothing has needed it yet
	probedAt  time.Time
	hasPeers  bool      // at the last probe
	peers     []id.Node // of the last probe
	consult   []id.Node // to be probed at the next tick
	readings  []reading
	steps     steps
	left      reading   // cluster time, on the boot clock, when the local clock last stepped back from it
	stepped   reading   // the local clock just after its last step forward
	heldAt    time.Time // when a step was last held back
	advance   time.Duration
	reported  reading // the middle values when Tick last reported a step

	jumps        jumpDetector
	leadWarnedAt time.Time
}

// New returns a clock that sends nothing before Start.
func New(env *hostenv.Env) *Clock { return &Clock{env: env} }

// Start begins probing, unless it has begun.
func (c *Clock) Start() {
	now := c.env.Clock.Now()
	c.mu.Lock()
	first := c.startedAt.IsZero()
	if first {
		c.startedAt, c.hasPeers = now, true
		own := c.ownLocked(now)
		c.jumps.observe(c.steps.at, own, c.steps.steppedAt) // so that a step before the first tick is seen
	}
	c.mu.Unlock()
	if first {
		c.probe(now, false)
	}
}

// Now returns cluster time in Unix nanoseconds, and whether it may be written to a log. logged is that
// log's time, which breaks ties: the earlier clock wins unless the log has already passed it. A sole
// voter does not depend on its peers' answers.
func (c *Clock) Now(logged int64, soleVoter bool) (_ int64, verified bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, lower, upper := c.middleLocked()
	// Gossip may not have found the peers yet, so a lone host waits too before it makes a leap.
	alone := !c.hasPeers && (logged == 0 || lower-logged < int64(maxLeap))
	settled := !c.startedAt.IsZero() && (alone || now.Sub(c.startedAt) >= settleTime)
	if len(c.readings) == 0 {
		return lower, settled && soleVoter
	}
	verified = (settled || upper-lower <= int64(Tolerance)) && !c.isDecidingLocked(now, lower)
	if lower < logged-int64(Tolerance) && upper-logged < logged-lower {
		return upper, verified
	}
	return lower, verified
}

func (c *Clock) middleLocked() (now time.Time, lower, upper int64) {
	now = c.env.Clock.Now()
	lower, upper = middle(c.readings, now, c.ownLocked(now))
	return now, lower + int64(c.advance), upper + int64(c.advance)
}

// ownLocked returns this host's vote: its time of day without the steps that are held back. Before Start
// nothing can expire, so a clock that is set soon after booting counts at once.
func (c *Clock) ownLocked(now time.Time) int64 {
	if c.startedAt.IsZero() {
		return c.env.Wall().UnixNano()
	}
	boot := c.env.BootClock.Now() // first, so that a pause before the next line is held back, and then undone
	wall := c.env.Wall().UnixNano()
	if back := c.steps.observe(boot, wall); back > Tolerance {
		_, upper := middle(c.readings, now, wall+int64(back))
		if before := min(upper, wall+int64(back)); before > c.formerLocked(boot) {
			c.left = reading{at: boot, lo: before}
		}
	}
	own := wall - int64(c.steps.total())
	if own == wall {
		return own
	}
	c.heldAt = now
	if c.steps.held[len(c.steps.held)-1].at.Equal(boot) {
		c.stepped = reading{at: now, lo: wall}
	}
	// A step towards the other clocks, back to the time that the logs have, or that all running nodes have made, is a correction.
	if behind := time.Duration(max(own, peersTime(c.readings, now, own), c.formerLocked(boot), c.commonLocked(now, wall)) - own); behind > Tolerance {
		c.steps.release(behind)
	}
	return wall - int64(c.steps.total())
}

// commonLocked returns the time of day that the clocks of all running nodes have reached, with the steps that they hold
// back. A node that was down before the step does not count, unless most are: then this node may be cut off.
//
// Each running node must have answered a probe that was sent after the local step. An older answer may show a step
// that was corrected before the local one, and then there was no moment at which all clocks had stepped.
func (c *Clock) commonLocked(now time.Time, wall int64) int64 {
	common, answered := wall, 0
	for _, r := range c.readings {
		live := slices.Contains(c.peers, r.node)
		if live && !r.asked.Before(c.stepped.at) {
			answered++
		}
		if live || r.at.After(c.stepped.at) {
			common = min(common, r.unheld().nearest(now, wall))
		}
	}
	if answered < len(c.peers) || 2*(answered+1) <= len(c.readings)+1 {
		return math.MinInt64
	}
	return common
}

// isDecidingLocked reports whether cluster time may be about to follow a step that the local clock has just made.
// A TTL that began now would be cut short by that. One peer that has not stepped ends the wait.
func (c *Clock) isDecidingLocked(now time.Time, clusterTime int64) bool {
	elapsed := now.Sub(c.stepped.at)
	if c.stepped.at.IsZero() || elapsed >= settleTime {
		return false
	}
	stepped := c.stepped.lo + int64(elapsed-Tolerance)
	return clusterTime-int64(c.advance) < stepped && !slices.ContainsFunc(c.readings, func(r reading) bool {
		return !r.asked.Before(c.stepped.at) && r.unheld().nearest(now, stepped) < stepped
	})
}

// formerLocked returns what cluster time would be without a recent step back of the local clock.
func (c *Clock) formerLocked(boot time.Time) int64 {
	if elapsed := boot.Sub(c.left.at); !c.left.at.IsZero() && elapsed < Probation {
		return c.left.lo + int64(elapsed)
	}
	return math.MinInt64
}

// Own returns the local time of day in Unix nanoseconds, without the steps that are held back.
func (c *Clock) Own() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ownLocked(c.env.Clock.Now())
}

// Held returns the size of the local clock's forward steps that do not count yet.
func (c *Clock) Held() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ownLocked(c.env.Clock.Now())
	return c.steps.total()
}

// Latest returns what cluster time will be if all steps that are held back turn out to be corrections.
func (c *Clock) Latest() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, unheld := c.env.Clock.Now(), slices.Clone(c.readings)
	for i, r := range unheld {
		unheld[i] = r.unheld()
	}
	own := c.ownLocked(now)
	lower, _ := middle(unheld, now, own+int64(c.steps.total()))
	return lower + int64(c.advance)
}

// Skew returns how far the local time of day is ahead of cluster time. If the clocks are evenly split,
// it is the distance to the half that disagrees.
func (c *Clock) Skew() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.env.Clock.Now()
	own := c.ownLocked(now)
	lower, upper := middle(c.readings, now, own)
	own += int64(c.steps.total())
	if own-lower >= upper-own {
		return time.Duration(own - lower)
	}
	return time.Duration(own - upper)
}

// Advance adds d to all later results of Now.
func (c *Clock) Advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance += d
}

// Consult has the next tick probe these nodes too. After a restart, Raft may reach them before gossip does.
func (c *Clock) Consult(nodes []id.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.consult = nodes
}

// Tick sends the probes that are due. It reports whether cluster time has stepped, which invalidates
// wake-up times that were derived from it.
func (c *Clock) Tick() (stepped bool) {
	c.mu.Lock()
	if c.startedAt.IsZero() {
		c.mu.Unlock()
		return false
	}
	now, lower, upper := c.middleLocked()
	elapsed := now.Sub(c.reported.at)
	moved := func(from, to int64) bool { return (time.Duration(to-from) - elapsed).Abs() >= minStep }
	if stepped = moved(c.reported.lo, lower) || moved(c.reported.hi, upper); stepped {
		c.reported = reading{at: now, lo: lower, hi: upper}
	}
	jump := c.jumps.observe(c.steps.at, lower-int64(c.advance), c.steps.steppedAt)
	justHeld := !c.heldAt.IsZero() && now.Sub(c.heldAt) < settleTime // the last clock's step is to be noticed at once
	urgent := len(c.consult) > 0 || !c.hasPeers || justHeld
	due := urgent || now.Sub(c.probedAt) >= probeInterval
	c.mu.Unlock()
	c.logJump(jump)
	if due {
		c.probe(now, !urgent)
	}
	return stepped
}

// probe asks the peers for their time. A routine probe leaves out distant peers that have answered lately.
func (c *Clock) probe(now time.Time, routine bool) {
	var peers []id.Node
	isClient := c.env.IsClient(c.env.Node)
	for _, n := range c.env.LiveNodes() {
		if isClient && n.IsClient() {
			continue
		}
		if n.ID != c.env.Node && len(peers) < maxPeers {
			peers = append(peers, n.ID)
		}
	}
	c.mu.Lock()
	for _, node := range c.consult {
		if node != c.env.Node && !slices.Contains(peers, node) {
			peers = append(peers, node)
		}
	}
	c.probedAt, c.consult, c.peers, c.hasPeers = now, nil, peers, len(peers) > 0
	c.readings = slices.DeleteFunc(c.readings, func(r reading) bool { return now.Sub(r.at) > maxAge })
	request := grouppb.ClockProbe{Incarnation: c.env.Incarnation, Sent: int64(now.Sub(c.startedAt))}
	var recent []id.Node
	for _, r := range c.readings {
		if routine && now.Sub(r.at) < distantProbeInterval-probeInterval {
			recent = append(recent, r.node)
		}
	}
	c.mu.Unlock()
	for _, node := range peers {
		if slices.Contains(recent, node) && c.env.Distant != nil && c.env.Distant(node) {
			continue
		}
		c.env.SendNode(node, wire.KindClockProbe, &request)
	}
	c.env.Network.Flush()
}

// Handle takes a message of KindClockProbe or KindClockReply.
func (c *Clock) Handle(from id.Node, kind byte, body []byte) error {
	var m grouppb.ClockProbe
	if err := wire.Decode(body, &m); err != nil {
		return err
	}
	if kind == wire.KindClockReply {
		c.record(from, &m)
		return nil
	}
	c.mu.Lock()
	m.Wall = c.ownLocked(c.env.Clock.Now())
	m.Held = int64(c.steps.total())
	c.mu.Unlock()
	c.env.SendNode(from, wire.KindClockReply, &m)
	c.env.Network.Flush()
	c.Start() // this clock has a vote now, so its skew is worth reporting
	return nil
}

func (c *Clock) record(from id.Node, m *grouppb.ClockProbe) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.env.Clock.Now()
	roundTrip := now.Sub(c.startedAt.Add(time.Duration(m.Sent)))
	if m.Incarnation != c.env.Incarnation || roundTrip < 0 || roundTrip > maxRoundTrip {
		return
	}
	r := reading{node: from, asked: now.Add(-roundTrip), at: now, lo: m.Wall, hi: m.Wall + int64(roundTrip), held: max(m.Held, 0)}
	if i := slices.IndexFunc(c.readings, func(r reading) bool { return r.node == from }); i >= 0 {
		r = r.narrowed(c.readings[i])
		c.readings = slices.Delete(c.readings, i, i+1)
	}
	if c.readings = append(c.readings, r); len(c.readings) > maxPeers {
		c.readings = slices.Delete(c.readings, 0, 1)
	}
}
