package archiving

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/rpc"
)

const (
	// pollTimeout, plus a round trip, is how long a round waits for a node. probeTimeout is for those that have missed it.
	pollTimeout, probeTimeout = 700 * time.Millisecond, 3 * time.Second
	// takeoverAfter, plus an interval, is how long the working archiver may send no poll before another asks for the work.
	takeoverAfter = 3 * time.Second
	// stuckAfter, plus an interval, is how long it may send none before it lets the other have it.
	stuckAfter = 8 * time.Second
	// maxClockDelay is the longest round trip whose answer tells the time. After a pause of this process, a later one
	// would look like a step of that clock.
	maxClockDelay = 2 * time.Second
)

// rank is how strong a candidate's claim to the work is. The election only saves duplicate work: the store's
// conditional writes keep two writers apart.
type rank int

const (
	waiting     rank = iota
	claiming         // it polls, and has not written a round yet
	established      // it has written one
)

type standing struct {
	Rank rank
	Name string // starts with the node's ID
	// Recovery is that of the catalog whose timeline the candidate has last loaded.
	Recovery uint32 `json:",omitzero"`
}

func (s standing) beats(other standing) bool {
	// When two sites meet after a promotion, the writer of the abandoned timeline can write no further round.
	bothWrite := s.Rank == established && other.Rank == established
	if bothWrite && s.Recovery != other.Recovery {
		return s.Recovery > other.Recovery
	}
	return s.Rank > other.Rank || s.Rank == other.Rank && s.Rank != waiting && s.Name < other.Name
}

// Candidate is one archiver in this process. One goroutine calls its methods.
type Candidate struct {
	s        *Service
	name     string
	interval time.Duration
	keep     time.Duration
	nodes    map[id.Node]*polled
	survey   Survey // the last one
	probes   sync.WaitGroup
	hurried  chan struct{} // capacity 1

	// Guarded by the service's mutex.
	archive   string
	directory string // the archive's path, or "" for another kind of store
	rank      rank
	recovery  uint32
	active    time.Time
	cause     Cause // of the failure that it has last reported
}

// polled is what a node's answers add up to.
type polled struct {
	token   uint64
	reports map[id.Group]Report
	// foreign says that the node has followed another promotion than this one, so its replicas are of another history.
	foreign bool
	// A node that has missed a poll is only probed, beside the rounds, until it answers again.
	silent, probing atomic.Bool
}

// Holding is a replica and its node.
type Holding struct {
	Node id.Node
	Report
}

// Survey is the outcome of a poll.
type Survey struct {
	Nodes    []id.Node // that have answered
	Replicas map[id.Group][]Holding
	Began    time.Time
	// Clocks are the times of day that those nodes had when the poll began, in order. They include this node's.
	Clocks []time.Time
	// Silent counts the nodes that have not answered, and SilentVoters the voting ones that Clocks lacks.
	Silent, SilentVoters int
	// Keep is the longest that a candidate on those nodes wants.
	Keep     time.Duration
	Outdone  bool // another candidate has a better claim
	Repeated bool // Nodes and Replicas are those of the previous poll
	// Witnessed says that most voting nodes have heard from a working archiver since their own start.
	Witnessed bool
}

// EndsAt reports whether a group had committed nothing after an index when the poll began. That is certain if a
// majority of its voters have logs that end there, because each commit needs one of them.
func (v Survey) EndsAt(g id.Group, index uint64) bool {
	voters := 0
	for _, h := range v.Replicas[g] {
		if h.Quorum > 0 && h.Applied == index {
			voters++
			if voters >= h.Quorum {
				return true
			}
		}
	}
	return false
}

// NewCandidate registers an archiver. The caller must close it.
func (s *Service) NewCandidate(interval, keep time.Duration) *Candidate {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serial++
	c := &Candidate{s: s, name: fmt.Sprintf("%s/%x", s.Peers.Self, s.serial), interval: interval, keep: keep, nodes: map[id.Node]*polled{}}
	c.hurried = make(chan struct{}, 1)
	s.candidates[c] = true
	s.refusal = ""
	return c
}

// Close waits for the probes, which end with the context of Poll.
func (c *Candidate) Close() {
	c.probes.Wait()
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	delete(c.s.candidates, c)
}

// SetArchive sets the ID of the archive, and its path if it is a directory. Only candidates with the same ID compete.
func (c *Candidate) SetArchive(archive, directory string) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.archive = archive
	c.directory = directory
}

// SetRecovery sets the recovery number of the catalog whose timeline the candidate is about to write.
func (c *Candidate) SetRecovery(recovery uint32) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.recovery = recovery
}

func (c *Candidate) standingLocked() standing {
	if time.Since(c.active) > stuckAfter+c.interval {
		return standing{waiting, c.name, c.recovery}
	}
	return standing{c.rank, c.name, c.recovery}
}

// Heard reports whether another archiver has polled this node recently, and returns what the last one has passed on.
func (c *Candidate) Heard() (working bool, _ Resume) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	a := c.s.archives[c.archive]
	if a == nil {
		return false, Resume{}
	}
	return a.worker != "" && a.worker != c.name && time.Since(a.worked) < takeoverAfter+a.interval, a.resume
}

// heardClock is the cluster's time as an established archiver has last announced it.
type heardClock struct {
	reading time.Time
	at      time.Time // of this node's monotonic clock
	from    string
}

// HeardClock returns the cluster's time according to the last archiver, and when this node has heard that. Both are
// zero if there was none, or it was this one.
func (c *Candidate) HeardClock() (reading, at time.Time) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	if c.s.clock.from == c.name {
		return time.Time{}, time.Time{}
	}
	return c.s.clock.reading, c.s.clock.at
}

// begin takes a rank, and returns the poll that announces it, with the nodes to send it to.
func (c *Candidate) begin(r rank, p Progress) (poll, []id.Node) {
	var nodes []id.Node
	for _, n := range c.s.Peers.Gossip().Nodes() {
		if n.Alive && n.ID != c.s.Peers.Self {
			nodes = append(nodes, n.ID)
		}
	}
	nodes = append(nodes, c.s.Peers.Self)
	slices.SortFunc(nodes, id.Node.Compare)
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.rank, c.active = r, time.Now()
	c.cause = p.Cause
	return poll{
		Progress: p, Archive: c.archive, Directory: c.directory, From: standing{r, c.name, c.recovery}, Interval: c.interval,
		Notices: c.s.currentNoticesLocked(), Ancestors: c.s.ancestors, CanHurry: true,
	}, nodes
}

// Resign tells the nodes that this candidate does not work. failure says why, or is empty.
func (c *Candidate) Resign(ctx context.Context, failure string, cause Cause) {
	p, nodes := c.begin(waiting, Progress{Failure: failure, Cause: cause})
	clear(c.nodes)
	c.survey = Survey{}
	rpc.AskAll(ctx, pollTimeout, nodes, func(ctx context.Context, node id.Node) *answer { return c.ask(ctx, node, p) })
}

// GiveUp is Resign for a candidate that will not try again. This node reports the failure until it has a new
// candidate, also while another node archives.
func (c *Candidate) GiveUp(ctx context.Context, failure string) {
	c.Resign(ctx, failure, CauseStore)
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.s.refusal = fmt.Sprintf("the archiver on node %s: %s", c.s.Peers.Self, failure)
}

// ask returns nil if the node does not answer, or runs a build without this RPC.
func (c *Candidate) ask(ctx context.Context, node id.Node, p poll) *answer {
	if node == c.s.Peers.Self {
		return new(c.s.answer(node, p))
	}
	a, err := rpc.CallJSON[answer](ctx, c.s.Transport, node, rpc.MethodArchivePoll, p)
	if err != nil {
		return nil
	}
	return &a
}

// Poll claims the work, and surveys the replicas of all nodes. wrote says whether the candidate has written a round
// since it last resigned. needed returns the first index of a group's log that must be kept, or zero.
func (c *Candidate) Poll(ctx context.Context, wrote bool, progress Progress, needed func(id.Group) uint64) Survey {
	r, began := claiming, time.Now()
	own := c.s.Wall().Round(0)
	if wrote {
		r = established
	}
	p, nodes := c.begin(r, progress)
	maps.DeleteFunc(c.nodes, func(node id.Node, _ *polled) bool { return !slices.Contains(nodes, node) })
	var asked []id.Node
	for _, node := range nodes {
		if c.nodes[node] == nil {
			c.nodes[node] = new(polled)
		}
		if n := c.nodes[node]; n.silent.Load() {
			c.probe(ctx, node, n, p)
		} else {
			asked = append(asked, node)
		}
	}
	answers := rpc.AskAll(ctx, 0, asked, func(ctx context.Context, node id.Node) *answer {
		rtt, _ := c.s.Transport.RTT(node)
		ctx, cancel := context.WithTimeout(ctx, pollTimeout+rtt)
		defer cancel()
		request := c.nodes[node].request(p, needed)
		sent := time.Since(began)
		a := c.ask(ctx, node, request)
		switch received := time.Since(began); {
		case a == nil:
		case node == c.s.Peers.Self:
			a.Wall = own.UnixNano()
		case received-sent > maxClockDelay:
			a.Wall = 0
		default:
			a.Wall -= int64(sent+received) / 2
		}
		return a
	})
	v := Survey{Replicas: c.survey.Replicas, Began: began, Keep: c.keep, Repeated: true}
	promotion, _ := c.s.Peers.Timeline()
	var timed, witnesses []id.Node
	for i, a := range answers {
		n := c.nodes[asked[i]]
		if a == nil {
			n.silent.Store(true)
			continue
		}
		n.add(a)
		foreign := a.Promotion != nil && *a.Promotion != promotion
		v.Repeated = v.Repeated && foreign == n.foreign
		n.foreign = foreign
		v.Nodes = append(v.Nodes, asked[i])
		if a.Wall != 0 {
			timed = append(timed, asked[i])
			v.Clocks = append(v.Clocks, time.Unix(0, a.Wall))
		}
		if a.Witness {
			witnesses = append(witnesses, asked[i])
		}
		v.Keep = max(v.Keep, a.Keep)
		c.s.LearnAncestors(a.Ancestors)
		v.Outdone = v.Outdone || a.Rival.beats(p.From)
		v.Repeated = v.Repeated && !a.Full && len(a.Reports)+len(a.Gone) == 0
	}
	if len(v.Clocks) == 0 { // the context has ended
		v.Clocks = []time.Time{own}
	}
	slices.SortFunc(v.Clocks, time.Time.Compare)
	expected := c.s.Peers.Expected()
	v.countSilent(expected, timed)
	v.Witnessed = areMostVoters(witnesses, expected)
	v.Repeated = v.Repeated && slices.Equal(v.Nodes, c.survey.Nodes)
	if !v.Repeated {
		v.Replicas = make(map[id.Group][]Holding, len(v.Replicas))
		for _, node := range v.Nodes {
			for g, r := range c.nodes[node].reports {
				// Another history's catalog shows whether this one was superseded.
				if !c.nodes[node].foreign || g.Structure == catalog.ID {
					v.Replicas[g] = append(v.Replicas[g], Holding{node, r})
				}
			}
		}
	}
	c.survey = v
	return v
}

// countSilent counts the expected nodes that have not answered, or whose clocks were not read. A node that has left,
// or a client that is down, may never return.
func (v *Survey) countSilent(expected []gossip.Node, timed []id.Node) {
	for _, n := range expected {
		if !n.Alive && (n.Left || n.NonVoting) {
			continue
		}
		if !slices.Contains(v.Nodes, n.ID) {
			v.Silent++
		}
		if !n.NonVoting && !slices.Contains(timed, n.ID) {
			v.SilentVoters++
		}
	}
}

// areMostVoters reports whether some nodes include a majority of the expected voting ones.
func areMostVoters(some []id.Node, expected []gossip.Node) bool {
	voters := slices.DeleteFunc(slices.Clone(expected), func(n gossip.Node) bool { return n.NonVoting || n.Left })
	return majority.Among(voters, func(n gossip.Node) bool { return slices.Contains(some, n.ID) })
}

func (c *Candidate) probe(ctx context.Context, node id.Node, n *polled, p poll) {
	if n.probing.Load() {
		return
	}
	n.probing.Store(true)
	c.probes.Go(func() {
		defer n.probing.Store(false)
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		n.silent.Store(c.ask(ctx, node, p) == nil)
	})
}

// request asks for a survey, and moves the pins that the node has reported elsewhere.
func (n *polled) request(p poll, needed func(id.Group) uint64) poll {
	p.Survey, p.Token = true, n.token
	for g, r := range n.reports {
		if from := needed(g); from != r.Pin && p.From.Rank == established {
			p.Pins = append(p.Pins, pin{g, from})
		}
	}
	return p
}

func (n *polled) add(a *answer) {
	n.token = a.Token
	if a.Full || n.reports == nil {
		n.reports = make(map[id.Group]Report, len(a.Reports))
	}
	for _, r := range a.Reports {
		n.reports[r.Group] = r
	}
	for _, g := range a.Gone {
		delete(n.reports, g)
	}
}
