package takeover

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
)

// returnTimeout is how long a missing voter may take to show that it has returned. Kubernetes gives a probe one second.
const returnTimeout = 600 * time.Millisecond

// Pause suspends the wait while the catalog has no quorum. Nothing can be taken over then, but the wait must resume
// when a voter returns. The zero value suspends nothing. It is safe for concurrent use.
type Pause struct {
	absence atomic.Pointer[absence]
}

// absence is what the last check has found of the voting nodes.
type absence struct {
	alive   map[id.Node]bool
	missing []id.Node
}

// Holds reports whether the wait is suspended. That ends as soon as another voting node runs. It dials the missing
// voters, because one of them can restore the quorum and become ready before gossip tells of it.
func (p *Pause) Holds(ctx context.Context, g Gate) bool {
	a := p.absence.Load()
	if a == nil {
		return false
	}
	isNew := func(o gossip.Node) bool { return o.Alive && !o.NonVoting && !a.alive[o.ID] }
	if slices.ContainsFunc(g.Peers.Gossip().Nodes(), isNew) {
		return false
	}
	answered := rpc.AskAll(ctx, returnTimeout, a.missing, func(ctx context.Context, node id.Node) bool {
		return g.Transport.Introduce(ctx, node) == nil
	})
	return !slices.Contains(answered, true)
}
