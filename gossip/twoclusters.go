package gossip

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// agreeLimit is how long a node that looks for a cluster waits for what all peers say: two round
// trips to the other end of the world. One that does not answer must not keep it out.
const agreeLimit = 800 * time.Millisecond

// refuseTwoClusters returns ErrWrongCluster if this node looks for a cluster, and its peers are
// in two: whichever answered first would take it in. That happens where the first node has lost
// its directory, and has founded a new cluster at its old address. Else it returns the peers, behind the
// addresses that have answered: dozens that are silent would use up the time of a join.
func (g *Gossip) refuseTwoClusters(ctx context.Context, peers []string) ([]string, error) {
	if !g.cluster().IsZero() {
		return peers, nil
	}
	if !g.enter() {
		return nil, fmt.Errorf("joining: %w", ErrClosed)
	}
	ctx, cancel := context.WithTimeout(ctx, g.withHandshake(agreeLimit))
	defer cancel()
	var mu sync.Mutex // guards those below
	var first id.Cluster
	var who string
	var two error
	var answered []string
	ask := func(seed string, address netip.AddrPort) {
		p, address, err := g.scoutSeed(ctx, seed, address, g.scout) // joining says what is wrong with this one
		mu.Lock()
		defer mu.Unlock()
		if err == nil && !p.cluster.IsZero() {
			answered = append(answered, address.String())
		}
		switch {
		case err != nil || p.cluster.IsZero() || p.cluster == first || two != nil:
		case first.IsZero():
			first, who = p.cluster, address.String()
		default:
			two = fmt.Errorf("%w: %s belongs to %s, and %s to %s", ErrWrongCluster, who, first, address, p.cluster)
			cancel()
		}
	}
	var work sync.WaitGroup
	for _, peer := range peers { // those that are still asked when ctx ends are left to Close
		work.Go(func() {
			addresses, _ := g.lookUpSeed(ctx, peer) // as above
			for _, a := range addresses {
				work.Go(func() { ask(peer, a) })
			}
		})
	}
	go func() {
		defer g.owned.Done()
		work.Wait()
		cancel()
	}()
	<-ctx.Done()
	mu.Lock()
	defer mu.Unlock()
	rest := slices.DeleteFunc(slices.Clone(peers), func(peer string) bool { return slices.Contains(answered, peer) })
	return slices.Concat(answered, rest), two
}
