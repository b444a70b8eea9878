package rebalance

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
)

// A leader cannot know whether the links between its followers are better than its own. So it tries to hand
// over for yieldTime, and not again for yieldPause: where all links are poor, the lead must not go round.
const (
	yieldTime  = 30 * time.Second
	yieldPause = 10 * time.Minute
)

// linkTracker decides when a leader hands over because its links lose packets or delay messages.
type linkTracker struct {
	since  time.Time // when this replica last began to try
	trying bool      // no other replica has led since
}

// isDelayed reports whether the link to a member is degraded.
func (g *pass) isDelayed(r id.Replica) bool {
	return g.Config.Directory.Delays(g.State.Members[r])
}

// degradedNodes returns the nodes that placement must not make the leader. Degraded links do not count if each commit
// needs one anyway, because the fault is then more likely the leader's own.
// A leader that must go, as in a drain, still takes one of them if there is no other successor.
func (g *pass) degradedNodes() []id.Node {
	nodes := g.Config.Directory.Degraded()
	if len(nodes) > 0 && g.needsLinks(func(r id.Replica) bool { return slices.Contains(nodes, g.State.Members[r]) }) {
		nodes = nil
	}
	if len(g.HeldBack) == 0 {
		return nodes
	}
	if _, switchOver := g.preferred(); switchOver { // an operator has just chosen the site
		return nodes
	}
	return slices.Concat(nodes, g.HeldBack)
}

// needsLinks reports whether each commit needs a poor link, while the other voters are a majority.
func (g *pass) needsLinks(poor func(id.Replica) bool) bool {
	voters, others, prompt := 0, 0, 1
	for _, pr := range g.Progress {
		if pr.IsLearner {
			continue
		}
		if voters++; pr.Replica != g.Self && pr.Active {
			if others++; !poor(pr.Replica) {
				prompt++
			}
		}
	}
	return !majority.Is(prompt, voters) && majority.Is(others, voters)
}

// shouldYield reports whether the leader should hand over because of its links.
func (l *linkTracker) shouldYield(g *pass) bool {
	if !g.needsLinks(g.isDelayed) {
		return false
	}
	if l.since.IsZero() || g.Now.Sub(l.since) >= yieldPause {
		l.since, l.trying = g.Now, true
	}
	return l.trying && g.Now.Sub(l.since) < yieldTime
}
