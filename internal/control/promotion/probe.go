package promotion

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/transport"
)

// unusable is a node of another site that takes no calls, but runs or may run.
type unusable struct {
	Node    id.Node
	Cause   string
	InDoubt bool `json:"Unresolved,omitempty"` // release 0.13 knows it by that name
	TooOld  bool `json:",omitempty"`           // see transport.ErrOlderVersion
}

// probeAll returns the nodes that answer, and the others that are not lost.
func (s *Service) probeAll(ctx context.Context, nodes []id.Node) (reached []id.Node, others []unusable) {
	// A node that only the coordinator knows is judged there.
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(node id.Node) bool {
		_, recorded := s.Peers.Recorded(node)
		return !recorded
	})
	for i, seen := range rpc.AskAll(ctx, 0, nodes, s.sight) {
		switch verdict, cause := seen.judge(); verdict {
		case answering:
			reached = append(reached, nodes[i])
		case running, inDoubt:
			tooOld := errors.Is(seen.visit.err, transport.ErrOlderVersion)
			others = append(others, unusable{Node: nodes[i], Cause: cause, InDoubt: verdict == inDoubt, TooOld: tooOld})
		case lost:
		}
	}
	return reached, others
}

// sight looks for a node in three ways at once, because each takes seconds if the node is silent.
func (s *Service) sight(ctx context.Context, node id.Node) (seen sighting) {
	probing, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	var ways sync.WaitGroup
	ways.Go(func() { seen.gossips = s.Peers.Gossips(probing, node) })
	ways.Go(func() { seen.call = s.reach(probing, node) })
	recorded, _ := s.Peers.Recorded(node)
	seen.visit = visitor{s.Network, s.Transport.Greet}.visit(ctx, node, recorded.Transport)
	ways.Wait()
	seen.roundTrip, _ = s.Transport.RTT(node)
	return seen
}

// reach pings a node until it answers, the connection is refused or rejected, or ctx ends. It returns the last error.
func (s *Service) reach(ctx context.Context, node id.Node) error {
	for {
		err := rpc.Ping(ctx, s.Transport, node)
		if !isAnswer(err) && errors.Is(err, transport.ErrPeerDown) { // it may be an earlier dial's; see redials
			if fresh := s.Transport.Introduce(ctx, node); fresh == nil || ctx.Err() == nil {
				err = fresh
			}
		}
		isConclusive := isAnswer(err) || errors.Is(err, transport.ErrRefused) || rpc.IsRejection(err)
		if isConclusive || !sleep(ctx, probePause) {
			return err
		}
	}
}
