package promotion

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/transport"
)

const (
	// staleTime is the age from which a sighting no longer shows that a node is lost.
	staleTime = 2 * probeTime
	// probeAllTime bounds probeAll: a lookup and silenceTime, a second lookup and probeTime, and the answer's way.
	probeAllTime = 2*lookupTime + silenceTime + 2*probeTime
)

// unusable is a node of another site that takes no calls, but runs or may run.
type unusable struct {
	Node    id.Node
	Cause   string
	InDoubt bool `json:"Unresolved,omitempty"` // release 0.15 knows it by that name
	TooOld  bool `json:",omitempty"`           // see transport.ErrOlderVersion
}

// probeAll returns the nodes that answer, and the others that are not lost.
func (s *Service) probeAll(ctx context.Context, nodes []id.Node, silence time.Duration) (reached []id.Node, others []unusable) {
	// A node that only the coordinator knows is judged there.
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(node id.Node) bool {
		_, recorded := s.Peers.Recorded(node)
		return !recorded
	})
	for i, seen := range sightAll(ctx, nodes, silence, s.sight) {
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

// sightAll looks for all nodes at once. A node that refused the connection may have started while the probe waited
// for the silent ones, so it gets a second, short look.
func sightAll(ctx context.Context, nodes []id.Node, silence time.Duration, sight func(context.Context, id.Node, time.Duration) sighting) []sighting {
	type dated struct {
		node id.Node
		seen sighting
		at   time.Time
	}
	first := rpc.AskAll(ctx, 0, nodes, func(ctx context.Context, node id.Node) dated {
		seen := sight(ctx, node, silence)
		return dated{node, seen, time.Now()}
	})
	return rpc.AskAll(ctx, 0, first, func(ctx context.Context, d dated) sighting {
		if verdict, _ := d.seen.judge(); verdict == lost && time.Since(d.at) > staleTime {
			return sight(ctx, d.node, probeTime)
		}
		return d.seen
	})
}

// sight looks for a node in three ways at once, because each takes seconds if the node is silent.
// The pings last as long as the visit, and may take probeTime in any case. An answer to the call ends the search.
func (s *Service) sight(ctx context.Context, node id.Node, silence time.Duration) (seen sighting) {
	ctx, enough := context.WithCancel(ctx)
	defer enough()
	earliestEnd := time.Now().Add(probeTime)
	var ways sync.WaitGroup
	ways.Go(func() { seen.gossips = s.Peers.Gossips(ctx, node) })
	ways.Go(func() {
		if seen.call = s.reach(ctx, node); isAnswer(seen.call) {
			enough()
		}
	})
	recorded, _ := s.Peers.Recorded(node)
	seen.visit = visitor{s.Network, s.Transport.Greet}.visit(ctx, node, recorded.Transport, silence)
	defer time.AfterFunc(time.Until(earliestEnd), enough).Stop()
	ways.Wait()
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
		if isConclusive || pace.Sleep(ctx, probePause) != nil {
			return err
		}
	}
}
