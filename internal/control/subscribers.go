package control

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// findTimeout bounds how long a silent node delays the search for a subscriber.
const findTimeout = 2 * time.Second

// subscribers relays the requests of data commands to a program that has the structure open.
type subscribers struct {
	node   *Node
	findOn step[id.Group, inquiry.Found]
	askOn  step[inquiry.Envelope, inquiry.Reply]
}

func subscriberRoutes(n *Node) []nodestatus.Route {
	s := &subscribers{node: n}
	// Every data command begins with a search, and can do without a subscriber. So no unreachable node may hold it up.
	s.findOn = newStepWithin(n, inquiry.Find.Path, startAttempts, s.findHere)
	s.askOn = newStep(n, inquiry.Ask.Path, s.askHere)
	return []nodestatus.Route{inquiry.Find.Route(s.find), inquiry.Ask.Route(s.ask)}
}

// find prefers the node that has answered last, and then this one. Of the others it takes the fastest.
func (s *subscribers) find(ctx context.Context, req inquiry.Search) (inquiry.Found, error) {
	var delay time.Duration
	holders := slices.Concat(s.node.Peers.Holders(req.Group.Structure), req.Nodes)
	slices.SortFunc(holders, id.Node.Compare)
	holders = slices.DeleteFunc(slices.Compact(holders), func(n id.Node) bool { return n == req.First })
	for _, nodes := range [][]id.Node{{req.First}, {s.node.Peers.Self}, holders} {
		found := s.findAmong(ctx, nodes, req.Group)
		if delay = max(delay, found.ReadDelay); !found.Node.IsZero() {
			return found, nil
		}
	}
	return inquiry.Found{ReadDelay: delay}, nil
}

func (s *subscribers) findAmong(ctx context.Context, nodes []id.Node, group id.Group) (best inquiry.Found) {
	ask := func(ctx context.Context, on id.Node) inquiry.Found {
		found, _ := s.findOn(ctx, on, group) // a node that is unknown or silent has no subscriber
		return found
	}
	for _, found := range rpc.Ask(ctx, rpc.Bounds{Timeout: findTimeout}, nodes, ask) {
		if !found.Node.IsZero() {
			return found
		}
		best.ReadDelay = max(best.ReadDelay, found.ReadDelay)
	}
	return best
}

// findHere offers no subscriber whose copy is cut off or may fall behind.
func (s *subscribers) findHere(_ context.Context, group id.Group) (found inquiry.Found, err error) {
	n := s.node
	g, here := n.Host.GroupStatus(group.Structure)
	if !here || g.Group != group {
		return found, nil
	}
	found.ReadDelay = g.Options.ReadDelay
	offer := n.Offers.Offer(group.Structure)
	if offer == nil || g.QuorumLost || g.Failed || g.DiskFull || g.Deleted || g.Keys != nil && offer.Ring == nil ||
		n.Host.Troubles().LogWait > diskPatience {
		return found, nil
	}
	if offer.Ring != nil {
		var current api.KeyID
		if g.Keys != nil { // a sharded store's map is not encrypted
			current = g.Keys.Active
		}
		if found.Key, err = n.Offers.IssueKey(offer, current); err != nil {
			return found, err
		}
	}
	found.Node, found.Kind = n.Peers.Self, offer.Kind
	return found, nil
}

func (s *subscribers) ask(ctx context.Context, e inquiry.Envelope) (inquiry.Reply, error) {
	reply, err := s.askOn(ctx, e.Node, e)
	if errors.Is(err, fault.ErrNotDelivered) {
		return inquiry.Reply{}, nil
	}
	return reply, err
}

func (s *subscribers) askHere(ctx context.Context, e inquiry.Envelope) (inquiry.Reply, error) {
	h := s.node.Host
	if g, here := h.Group(e.Group.Structure); !here || g.Key() != e.Group {
		return inquiry.Reply{}, nil
	}
	// A subscriber whose disk hangs would propose a write, and never learn its outcome.
	if e.Writes && s.node.probeDisk(ctx, e.Group.Structure) != nil {
		return inquiry.Reply{}, nil
	}
	return s.node.Offers.Serve(ctx, e, func(ctx context.Context) map[uint64]id.Node {
		owners, _ := h.SessionNodes(ctx, e.Group.Structure) // the claims are of use without them
		return owners
	})
}
