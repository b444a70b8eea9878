package catalog

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
)

const (
	maxReconcilePeers = 64
	// reconcileGrace is how long other peers may take once one holder has answered: they may be down.
	reconcileGrace = 200 * time.Millisecond
	// catchUpLimit is how long the copy of the catalog on this node may take to reach a peer's.
	catchUpLimit = time.Second
	catchUpPoll  = 5 * time.Millisecond
	// reconciledAtOnce is how many lookups are in flight. It is well below MaxServed.
	reconciledAtOnce = 128
)

// anyStructure is looked up for the index that comes with every answer.
var anyStructure = id.Structure{15: 1}

// Reconcile removes the replicas of structures that were deleted while this node was down, as far as
// the most advanced copy of the catalog among peers knows. It needs no quorum, since a deletion is final.
// What it has not done when ctx ends, or if no peer answers, is left to the periodic sweep.
func (s *Service) Reconcile(ctx context.Context, peers []id.Node) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	sw := &s.sweeper
	holder, index := sw.newestHolder(ctx, peers)
	if holder.IsZero() {
		return
	}
	if sw.catchUp(ctx, index) {
		holder = s.cfg.Node
	}
	var groups []id.Group
	for g := range s.cfg.Engine.Statuses() {
		if g.Group.Structure != ID && g.Group.Incarnation.Birth != 0 {
			groups = append(groups, g.Group)
		}
	}
	var next atomic.Int64
	sw.atOnce(min(len(groups), reconciledAtOnce), func(int) {
		for i := next.Add(1) - 1; i < int64(len(groups)) && ctx.Err() == nil; i = next.Add(1) - 1 {
			g := groups[i]
			rec, index, err := sw.client.lookupAt(ctx, holder, g.Structure)
			if err == nil && rec.provesEnd(g, index) {
				err = sw.removeEnded(ctx, g)
			}
			if err != nil {
				sw.log.Debug("replica is left to the sweep", "group", g.String(), "error", err)
			}
		}
	})
}

// newestHolder returns the peer whose copy of the catalog has the highest index; zero if none answers.
func (sw *sweeper) newestHolder(ctx context.Context, peers []id.Node) (holder id.Node, index uint64) {
	asked := slices.DeleteFunc(slices.Clone(sw.cfg.Directory.Holders(ID)), func(n id.Node) bool { return n == sw.cfg.Node })
	for _, peer := range peers {
		if len(asked) < maxReconcilePeers && !slices.Contains(asked, peer) {
			asked = append(asked, peer)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var mu sync.Mutex // guards the results and pending
	pending := len(asked)
	sw.atOnce(len(asked), func(i int) {
		_, reached, err := sw.client.lookupAt(ctx, asked[i], anyStructure)
		mu.Lock()
		if err == nil && reached > index {
			holder, index = asked[i], reached
		}
		if pending--; pending == 0 {
			cancel()
		}
		mu.Unlock()
		if err == nil {
			sw.pause(ctx, reconcileGrace)
			cancel()
		}
	})
	return holder, index
}

// catchUp reports whether this node has a copy of the catalog that reaches an index in time.
func (sw *sweeper) catchUp(ctx context.Context, index uint64) bool {
	ctx, cancel := sw.tasks.Within(ctx, catchUpLimit)
	defer cancel()
	for {
		_, reached, err := sw.follower.localRecord(anyStructure)
		if err != nil || reached >= index || !sw.pause(ctx, catchUpPoll) {
			return err == nil && reached >= index
		}
	}
}
