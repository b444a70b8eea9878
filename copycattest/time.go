package copycattest

import (
	"context"
	"time"
)

// controls are the methods that a real node has beside those of copycat.CopyCat.
type controls interface {
	AdvanceLogTime(d time.Duration)
	ExpireSessions(ctx context.Context) error
}

func (c *Cluster) controls(node int) controls {
	c.t.Helper()
	if node < 0 || node >= len(c.Nodes) {
		c.t.Fatalf("copycattest: no node %d among %d", node, len(c.Nodes))
	}
	n, ok := c.Nodes[node].(controls)
	if !ok {
		c.t.Fatalf("copycattest: node %d was not started by this cluster", node)
	}
	return n
}

// AdvanceTime moves the log time of all structures forward by d, which must not be negative. Timers that
// become due fire shortly, and a linearizable read after the call waits for them. Sessions and timeouts
// are not affected.
func (c *Cluster) AdvanceTime(d time.Duration) {
	c.t.Helper()
	if d < 0 {
		c.t.Fatalf("copycattest: AdvanceTime(%s): log time cannot go back", d)
	}
	c.advanced += d
	for node := range c.Nodes {
		c.controls(node).AdvanceLogTime(d)
	}
}

// ExpireSessions expires the sessions of all state machines on a node, as a long partition would. When it
// returns, their Done channels are closed, the expiries are committed, and new sessions are open.
func (c *Cluster) ExpireSessions(node int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), startPatience)
	defer cancel()
	if err := c.controls(node).ExpireSessions(ctx); err != nil {
		c.t.Fatalf("copycattest: expire the sessions of node %d: %v", node, err)
	}
}
