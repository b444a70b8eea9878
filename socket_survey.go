package copycat

import (
	"context"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/nodestatus"
)

// surveyHoldings asks every live node for its replica of a structure. It needs no quorum.
func (n *node) surveyHoldings(ctx context.Context, structure string) (out nodestatus.Holdings, err error) {
	err = n.askCatalog(ctx, structure, func(ctx context.Context, svc *catalog.Service, s id.Structure) error {
		var live []id.Node
		for _, o := range n.gossip.Load().Nodes() {
			if o.Alive {
				live = append(live, o.ID)
			}
		}
		out.Nodes = publicHoldings(svc.HoldingsOn(ctx, s, live))
		return nil
	})
	return out, err
}

func publicHoldings(held []catalog.Holding) (out []nodestatus.Holding) {
	for _, h := range held {
		one := nodestatus.Holding{NodeID: h.Node.String(), Error: text(h.Err)}
		if h.Life.Birth != 0 {
			one.Life = h.Life.String()
		}
		out = append(out, one)
	}
	return out
}
