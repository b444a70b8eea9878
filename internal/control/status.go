package control

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/raftgroup"
)

// PublicAPI has the answers that the root package words, so that the command says what a program would be told.
type PublicAPI struct {
	// Status is copycat.Status in the form of the protocol.
	Status func([]health.Condition) nodestatus.Status
	// Error converts an error of WaitHealthy or Depart.
	Error func([]health.Condition, error) error
}

// status marks the nodes that have stopped answering, which gossip notices late.
func (n *Node) status(context.Context, struct{}) (nodestatus.Status, error) {
	s := n.Public.Status(n.Health().Conditions())
	s.Starting = n.Stage()
	silent := make(map[string]bool)
	for i, o := range s.Nodes {
		peer, _ := id.ParseNode(o.NodeID) // it was printed from one
		silent[o.NodeID] = o.Alive && n.Health().Silent(peer)
		s.Nodes[i].Silent = silent[o.NodeID]
		s.Nodes[i].LacksBBR = n.Transport.LacksBBR(peer)
	}
	for _, g := range s.Structures {
		for i, m := range g.Members {
			g.Members[i].Alive = m.Alive && !silent[m.NodeID]
		}
	}
	return s, nil
}

// awaitHealth answers copycat wait, and says what is missing when ctx has ended.
func (n *Node) awaitHealth(ctx context.Context, _ time.Duration) (nodestatus.Health, error) {
	conditions, err := n.WaitHealthy(ctx, true)
	left, ok := errors.AsType[*raftgroup.UnhealthyError](err)
	if !ok || ctx.Err() == nil {
		return nodestatus.Health{Healthy: err == nil}, n.Public.Error(conditions, err)
	}
	out := nodestatus.Health{Conditions: health.Wire(conditions), Starting: n.Stage(), Waits: withoutCause(left.Err, context.Cause(ctx))}
	for _, g := range left.Left {
		s := g.Group.Structure
		out.Left = append(out.Left, nodestatus.Lack{
			ID: s.String(), Name: n.Names.Label(s).Name, Catalog: s == catalog.ID, Role: string(g.Role), Lacks: names.Annotate(g.Waits, n.NameOf),
		})
	}
	return out, nil
}

// withoutCause returns what an error says beyond the cause that ends its text.
func withoutCause(err, cause error) string {
	return strings.TrimRight(strings.TrimSuffix(nodestatus.Text(err), cause.Error()), ": \n")
}
