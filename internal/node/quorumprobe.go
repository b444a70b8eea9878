package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// voterTimeout is how long a voter has to answer a quorumProbe.
	voterTimeout = time.Second
	// quorumPoll is the pause between two checks, and between two RPCs to a voter.
	quorumPoll = 100 * time.Millisecond
)

// quorumProbe tells a lost quorum from an election, for a node that stops. A replica needs five election timeouts
// for that, so the probe asks the voters: during an election, a majority of them answers.
// It is not safe for concurrent use.
type quorumProbe struct {
	host   *raftgroup.Host
	ctx    context.Context // of the RPCs
	asking sync.WaitGroup
	silent map[id.Node]*atomic.Bool // whether the last RPC has failed
}

// newQuorumProbe sends nothing until the probe is used. The caller must call stop.
func newQuorumProbe(ctx context.Context, host *raftgroup.Host) (_ *quorumProbe, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	p := &quorumProbe{host: host, ctx: ctx, silent: map[id.Node]*atomic.Bool{}}
	return p, func() { cancel(); p.asking.Wait() }
}

// wait returns when done is closed, ctx has ended, or the structure has no quorum.
func (p *quorumProbe) wait(ctx context.Context, s id.Structure, done <-chan struct{}) {
	for ctx.Err() == nil && !p.checkLost(s) {
		select {
		case <-done:
			return
		case <-ctx.Done():
		case <-time.After(quorumPoll):
		}
	}
}

// checkLost reports whether the structure has no leader and too few reachable voters to elect one. It begins to
// ask the voters that are new to the probe, which count as reachable until an RPC fails.
func (p *quorumProbe) checkLost(s id.Structure) bool {
	g, ok := p.host.Group(s)
	if !ok {
		return false
	}
	status, reachable := g.Status(), 0
	for replica, node := range status.Voters {
		if replica == status.Replica || !p.watch(node, s).Load() {
			reachable++
		}
	}
	return status.QuorumLost || status.Leaderless && !majority.Is(reachable, len(status.Voters))
}

// watch keeps asking a node, and returns its entry of p.silent. Any answer counts, so structures share the result.
func (p *quorumProbe) watch(node id.Node, s id.Structure) *atomic.Bool {
	if silent, ok := p.silent[node]; ok {
		return silent
	}
	silent := &atomic.Bool{}
	p.silent[node] = silent
	p.asking.Go(func() {
		for pace.Sleep(p.ctx, quorumPoll) == nil {
			ctx, cancel := context.WithTimeout(p.ctx, voterTimeout)
			_, err := p.host.Lives(ctx, node, s)
			cancel()
			silent.Store(err != nil)
		}
	})
	return silent
}
