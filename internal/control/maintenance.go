package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/text/suggest"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// stepTimeout bounds one call to a node that may be down.
const stepTimeout = 5 * time.Second

// maintenance moves leaders and drains nodes.
type maintenance struct {
	node       *Node
	leadOn     step[id.Structure, struct{}]
	transferOn step[nodestatus.LeaderMove, struct{}]
	drainOn    step[drainOrder, nodestatus.Drained]
	votesOn    step[votesRequest, []bool]

	draining iolock.Mutex // keeps node.json and gossip alike
}

func maintenanceRoutes(n *Node) []nodestatus.Route {
	m := &maintenance{node: n}
	m.transferOn = newStep(n, "/transfer", func(ctx context.Context, move nodestatus.LeaderMove) (struct{}, error) {
		return struct{}{}, n.Host.TransferLeadership(ctx, move.Structure, move.To)
	})
	m.leadOn = newStep(n, "/lead", func(ctx context.Context, s id.Structure) (struct{}, error) { return struct{}{}, m.leadHere(ctx, s) })
	m.drainOn, m.votesOn = newStep(n, "/drain", m.drainHere), newStep(n, "/votes", m.votesHere)
	return []nodestatus.Route{
		nodestatus.ResolveRemoval.Route(bounded(n, n.resolveRemoval)),
		nodestatus.Drain.Route(m.drain),
		nodestatus.MoveLeader.Route(func(ctx context.Context, move nodestatus.LeaderMove) (struct{}, error) {
			return m.leadOn(ctx, move.To, move.Structure)
		}),
	}
}

// leadHere asks the leader for a leadership transfer until this node leads.
func (m *maintenance) leadHere(ctx context.Context, s id.Structure) error {
	n := m.node
	last := errors.New("the structure has no leader")
	for {
		g, here := n.Host.GroupStatus(s)
		switch preferred := g.Options.PreferredDataCenter; {
		case here && g.IsLeader:
			if last = m.confirmLead(ctx, g.Group); last == nil {
				return nil
			}
		case !here || !g.Voter:
			return errors.New("that node has no voter of the structure; copycat status lists the voters")
		case n.Dir.Identity().Drained:
			return errors.New("that node is drained")
		case preferred != "" && !placement.SameDataCenter(preferred, n.Peers.DataCenter):
			return fmt.Errorf("the structure prefers its leader in data center %q; change that with copycat alter -prefer", preferred)
		case !g.LeaderNode.IsZero():
			asking, cancel := context.WithTimeout(ctx, stepTimeout)
			_, err := m.transferOn(asking, g.LeaderNode, nodestatus.LeaderMove{Structure: s, To: n.Peers.Self})
			if cancel(); ctx.Err() == nil {
				last = cmp.Or(err, errors.New("the voter has not won the election"))
			}
		}
		if err := pace.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("%w: %w", last, err)
		}
	}
}

// confirmLead has a quorum confirm the leader, since one that is cut off does not know it.
func (m *maintenance) confirmLead(ctx context.Context, group id.Group) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	_, err := m.node.Host.Tail(ctx, group, 0, 0)
	if g, _ := m.node.Host.GroupStatus(group.Structure); err != nil || !g.IsLeader {
		return errors.New("no quorum confirms that the node leads")
	}
	return nil
}

// drainOrder is a DrainRequest for one node. Gossip may not show yet that the nodes in Together are drained.
type drainOrder struct {
	Drained  bool      `json:"drained"`
	Together []id.Node `json:"together"`
}

func (m *maintenance) drain(ctx context.Context, req nodestatus.DrainRequest) ([]nodestatus.Drained, error) {
	nodes, err := selectNodes(m.node.Peers.Expected(), req, m.node.Peers.Self)
	if err != nil {
		return nil, err
	}
	order := drainOrder{Drained: !req.Undo, Together: peers.IDs(nodes)}
	return rpc.AskAll(ctx, stepTimeout, nodes, func(ctx context.Context, o gossip.Node) nodestatus.Drained {
		a, err := m.drainOn(ctx, o.ID, order)
		if a.NodeID, a.Name, a.Error = o.ID.String(), o.Name, nodestatus.Text(err); err == nil {
			m.awaitGossip(ctx, o.ID, order.Drained)
		}
		return a
	}), nil
}

// refreshInterval repeats an exchange of gossip state, since one can fail silently.
const refreshInterval = time.Second

// awaitGossip waits until this node has heard what another one has confirmed, so that the operator's next command
// here acts on it.
func (m *maintenance) awaitGossip(ctx context.Context, other id.Node, drained bool) {
	g, again := m.node.Peers.Gossip(), time.NewTicker(refreshInterval)
	defer again.Stop()
	for ask := true; ctx.Err() == nil; {
		changed := g.Changed()
		if o, _ := g.Node(other); !o.Alive || o.Drained == drained {
			return
		}
		if ask {
			g.Refresh(other)
		}
		select {
		case <-changed:
			ask = false
		case <-again.C:
			ask = true
		case <-ctx.Done():
		}
	}
}

// selectNodes refuses to drain the last nodes that could take over.
func selectNodes(all []gossip.Node, req nodestatus.DrainRequest, self id.Node) (selected []gossip.Node, _ error) {
	var centers []string
	spare := false
	for _, o := range all {
		switch {
		case o.Left || o.NonVoting:
			continue
		case req.DataCenter == "" && o.ID == cmp.Or(req.Node, self), req.DataCenter != "" && placement.SameDataCenter(o.DataCenter, req.DataCenter):
			selected = append(selected, o)
		default:
			spare = spare || o.Alive && peers.MayVote(o)
		}
		centers = append(centers, o.DataCenter)
	}
	switch nearest, _ := suggest.Nearest(req.DataCenter, centers); {
	case len(selected) == 0 && req.DataCenter != "":
		return nil, nodestatus.Refusal(fmt.Sprintf("no voting node is in data center %q; the nearest is %q", req.DataCenter, nearest))
	case len(selected) == 0:
		return nil, nodestatus.Refusal(fmt.Sprintf("node %s is unknown, non-voting or leaving", cmp.Or(req.Node, self)))
	case !spare && !req.Undo:
		return nil, errors.New("no live node would be left to take over; nothing was changed")
	}
	slices.SortFunc(selected, func(a, b gossip.Node) int { return a.ID.Compare(b.ID) })
	return selected, nil
}

func (m *maintenance) drainHere(ctx context.Context, order drainOrder) (nodestatus.Drained, error) {
	n, out := m.node, nodestatus.Drained{Drained: order.Drained}
	m.draining.Lock()
	defer m.draining.Unlock()
	if n.Dir.Identity().Drained != order.Drained {
		if err := n.Dir.Change(func(i *datadir.Identity) { i.Drained = order.Drained }); err != nil {
			return out, err
		}
		n.Log.Info("an operator has changed this node's drain", "drained", order.Drained)
		n.Peers.Gossip().SetDrained(order.Drained)
	}
	staying := map[id.Node]bool{}
	for _, o := range n.Peers.Gossip().Nodes() {
		staying[o.ID] = o.Alive && !o.Drained && !slices.Contains(order.Together, o.ID)
	}
	var voting []*api.GroupStatus
	for g := range n.Host.Statuses() {
		if g.IsLeader && !g.Deleted {
			out.Leads++
		}
		if !order.Drained || !g.Voter || g.Deleted {
			continue
		}
		if voting = append(voting, g); !hasQuorumAmong(g, staying) {
			out.Needed++
		}
	}
	if out.Leads+out.Needed == 0 {
		out.Needed, out.Lacking = m.confirmQuorums(ctx, voting, staying)
	}
	return out, nil
}

func hasQuorumAmong(g *api.GroupStatus, staying map[id.Node]bool) bool {
	return !g.Joint && majority.Joint(g.Voters, nil, func(_ id.Replica, voter id.Node) bool { return staying[voter] })
}

// resolveRemoval puts a refusal into the answer, because a mistyped name is no failure of the node.
func (n *Node) resolveRemoval(ctx context.Context, text string) (nodestatus.RemovalTarget, error) {
	target, err := n.Removal.Resolve(ctx, text)
	target.Refusal = nodestatus.Refusal(nodestatus.Text(err))
	return target, nil
}
