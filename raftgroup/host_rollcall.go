package raftgroup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/liveness"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// rollCallTimeout is after how long a node that does not answer counts as down. It covers a handshake across an ocean.
const rollCallTimeout = 2 * time.Second

// rollCall keeps telling the voting nodes that this one shuts down, and asking whether they do.
type rollCall struct {
	host *Host
	// patientUntil is when this node begins to accept moves that make a group depend on one data center.
	patientUntil time.Time

	// Only the caller of poll uses these.
	asked   map[id.Node]bool
	crashed int // as of the last poll

	mu       sync.Mutex // guards what follows
	answers  map[id.Node]api.Presence
	changed  chan struct{} // closed and replaced when an answer changes
	waits    bool
	isShared bool // another node has answered that it stops too
}

func newRollCall(h *Host, patientUntil time.Time) *rollCall {
	return &rollCall{
		host: h, patientUntil: patientUntil, asked: map[id.Node]bool{h.env.Node: true},
		answers: map[id.Node]api.Presence{h.env.Node: api.Stops}, changed: make(chan struct{}),
	}
}

// poll begins to ask the live nodes that vote or could vote, until ctx ends. It returns the answers so far, and a
// channel that closes when they change. A voter that is known to be down need not fail to answer first.
func (c *rollCall) poll(ctx context.Context, groups []*replica.Replica) (_ replica.NeedsNode, changed <-chan struct{}) {
	h, voters := c.host, make(map[id.Node]bool)
	for _, g := range groups {
		st := g.SharedStatus()
		for _, members := range [...]map[id.Replica]id.Node{st.Voters, st.Outgoing} {
			for _, node := range members {
				voters[node] = true
			}
		}
	}
	// In this order, a node that returns just now is in at least one of the two lists.
	down := h.env.Directory.DownVoters(func(string) bool { return true })
	h.env.ForgetNodes()
	for _, n := range h.env.LiveNodes() {
		if mayVote := voters[n.ID] || !n.IsClient(); mayVote && !c.asked[n.ID] {
			c.asked[n.ID] = h.env.Spawn(func() { c.keepAsking(ctx, n.ID) })
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	ask := replica.NeedsNode{Answers: maps.Clone(c.answers)}
	for node := range voters {
		if _, answered := ask.Answers[node]; !answered && (!c.asked[node] || h.rt.IsUnresponsive(node)) {
			ask.Answers[node] = api.Down
		}
	}
	if c.crashed = c.countCrashed(ask, down); c.isShared {
		ask.Awaited = c.crashed
	}
	return ask, c.changed
}

// countCrashed counts the voting nodes that are down by gossip or by their answer, and have not announced a shutdown.
func (c *rollCall) countCrashed(ask replica.NeedsNode, down []id.Node) int {
	for node, presence := range ask.Answers {
		if presence == api.Down && !slices.Contains(down, node) {
			down = append(down, node)
		}
	}
	return len(slices.DeleteFunc(down, c.host.rt.Exits.HasStopped))
}

// hasAllAnswers reports whether each node that was asked has answered, or counts as down.
func (c *rollCall) hasAllAnswers(ask replica.NeedsNode) bool {
	for node := range c.asked {
		if _, answered := ask.Answers[node]; !answered {
			return false
		}
	}
	return true
}

// isClusterStop reports whether all nodes stop or have stopped in order. A node that is only down may be cut off.
func (c *rollCall) isClusterStop() bool {
	for node := range c.asked {
		if !c.host.rt.Exits.HasStopped(node) {
			return false
		}
	}
	return c.crashed == 0
}

func (c *rollCall) keepAsking(ctx context.Context, node id.Node) {
	env := c.host.env
	for ctx.Err() == nil {
		report := c.report()
		request := &grouppb.ExitRequest{
			Waits: report.Waits, Patient: report.Patient, Stopping: encodeNodes(report.Stopping), Silent: encodeNodes(report.Silent),
		}
		var answer grouppb.ExitResponse
		err := env.AskWithin(ctx, rollCallTimeout, node, wire.MethodExit, request, &answer)
		switch _, isSilent := errors.AsType[hostenv.CallError](err); {
		case isSilent:
			c.record(node, api.Down)
		case answer.Stopping:
			c.host.noteExit(liveness.ExitReport{Stopping: []id.Node{node}})
			c.record(node, api.Stops)
		default:
			c.record(node, api.Stays)
		}
		_ = env.Sleep(ctx, exitPoll) // the loop checks ctx
	}
}

func (c *rollCall) record(node id.Node, presence api.Presence) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.answers[node] != presence {
		close(c.changed)
		c.changed = make(chan struct{})
	}
	c.answers[node] = presence
	c.isShared = c.isShared || presence == api.Stops
}

// setWaits says whether this node waits for votes to move. The leaders on this node hear it at once, and the others
// with the next RPC.
func (c *rollCall) setWaits(waits bool) {
	c.mu.Lock()
	c.waits = waits
	c.mu.Unlock()
	c.host.noteExit(c.report())
}

func (c *rollCall) report() liveness.ExitReport {
	c.mu.Lock()
	defer c.mu.Unlock()
	report := liveness.ExitReport{From: c.host.env.Node, Waits: c.waits, Patient: c.host.env.Clock.Now().Before(c.patientUntil)}
	for _, node := range slices.SortedFunc(maps.Keys(c.answers), id.Node.Compare) {
		switch presence := c.answers[node]; {
		case presence == api.Stops:
			report.Stopping = append(report.Stopping, node)
		case presence == api.Down && c.waits:
			report.Silent = append(report.Silent, node)
		}
	}
	return report
}

// serveExit hears that a node shuts down, and says whether this one does.
func (srv rpcServer) serveExit(from id.Node, request []byte) (wire.ProtoMessage, error) {
	var req grouppb.ExitRequest
	if err := wire.Decode(request, &req); err != nil {
		return nil, err
	}
	stopping, stoppingErr := decodeNodes(req.Stopping)
	silent, silentErr := decodeNodes(req.Silent)
	if err := errors.Join(stoppingErr, silentErr); err != nil {
		return nil, err
	}
	h := srv.host
	for _, n := range h.env.LiveNodes() {
		// A connection that broke long ago must not keep a node from getting a vote.
		if mayInherit := req.Waits && !n.NonVoting; mayInherit && h.rt.Disconnections.Has(n.ID) {
			pinger{h}.probe(n.ID)
		}
	}
	h.noteExit(liveness.ExitReport{From: from, Waits: req.Waits, Patient: req.Patient, Stopping: stopping, Silent: silent})
	return &grouppb.ExitResponse{Stopping: h.exiting.Load()}, nil
}

func (h *Host) noteExit(report liveness.ExitReport) { h.rt.Exits.Note(report, h.env.Clock.Now()) }

func encodeNodes(nodes []id.Node) (encoded [][]byte) {
	for _, node := range nodes {
		encoded = append(encoded, node[:])
	}
	return encoded
}

func decodeNodes(encoded [][]byte) ([]id.Node, error) {
	nodes := make([]id.Node, len(encoded))
	for i, b := range encoded {
		var err error
		if nodes[i], err = id.NodeFromBytes(b); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}
