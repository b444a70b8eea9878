package health

import (
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

func (f *Facts) siteConditions() []Condition {
	if len(f.Sites.Stops) == 0 {
		return nil
	}
	c := SiteDependency(id.Node{}, f.Sites.String())
	if !f.Sites.Avoidable {
		c.Severity = condition.Warning
		c.Remedy = "start or undrain the nodes that are down or drained; if they are gone, first add nodes to replace them, and then see copycat remove-node -h; the preferred one of two data centers needs nodes for a majority"
	}
	return []Condition{c}
}

// SiteDependency is the condition for an avoidable sites.Risk. peer is the node that has reported it, or zero.
func SiteDependency(peer id.Node, risk string) Condition {
	c := Condition{
		Kind: condition.SiteDependency, Severity: condition.Critical, Cause: fmt.Errorf("%w: %s", fault.ErrUnderReplicated, risk),
		Remedy: "stop no data center until the voters have moved; if they do not, check the other nodes' conditions, disk space and connections",
	}
	if !peer.IsZero() {
		c.Peer = peer.String()
	}
	return c
}
