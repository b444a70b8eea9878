package health

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/transport"
)

// The most peers that one round of a prober connects to. The limits bound the handshakes and
// the idle connections in a large cluster.
const (
	maxSuspectProbes = 4 // of peers that have not been reached
	maxRoutineProbes = 1 // of the others
)

// ErrSilent is the result of probing a peer that answers on neither port. It has stopped or is cut off,
// and gossip has not declared it dead yet.
var ErrSilent = errors.New("the node does not answer")

// prober checks that the node can connect to the peers that gossip reports alive. Gossip has
// another port and no TLS, so it says nothing about that, and a node without replicas
// would never find out by itself.
type prober struct {
	connect func(context.Context, id.Node) error // ErrSilent if gossip gets no answer either

	mu      sync.Mutex
	round   uint64
	results map[id.Node]ProbeResult
}

// ProbeResult is the outcome of the last probe of a peer. Its zero value means none yet.
type ProbeResult struct {
	round   uint64
	Reached bool
	Err     error // nil if the peer was reached, or was only starting or busy
}

// probe runs one round over the live peers, least recently probed first, and forgets all others.
func (p *prober) probe(ctx context.Context, live []id.Node) {
	due := p.due(live)
	for i, err := range rpc.Ask(ctx, rpc.Bounds{}, due, p.connect) {
		if ctx.Err() == nil {
			p.record(due[i], err)
		}
	}
}

func (p *prober) due(live []id.Node) []id.Node {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.round++
	kept := make(map[id.Node]ProbeResult, len(live))
	var suspect, routine []id.Node
	for _, peer := range live {
		if kept[peer] = p.results[peer]; kept[peer].Reached {
			routine = append(routine, peer)
		} else {
			suspect = append(suspect, peer)
		}
	}
	p.results = kept
	oldest := func(peers []id.Node, n int) []id.Node {
		slices.SortStableFunc(peers, func(a, b id.Node) int { return cmp.Compare(kept[a].round, kept[b].round) })
		return peers[:min(n, len(peers))]
	}
	return slices.Concat(oldest(suspect, maxSuspectProbes), oldest(routine, maxRoutineProbes))
}

func (p *prober) record(peer id.Node, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := ProbeResult{round: p.round, Reached: err == nil}
	if !errors.Is(err, transport.ErrNotReady) && !errors.Is(err, transport.ErrBusy) {
		r.Err = err
	}
	p.results[peer] = r
}

func (r ProbeResult) silent() bool { return errors.Is(r.Err, ErrSilent) }

func (p *prober) result(peer id.Node) ProbeResult {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.results[peer]
}

// last returns a copy of the results.
func (p *prober) last() map[id.Node]ProbeResult {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.results)
}
