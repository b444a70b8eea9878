package node

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
)

// SessionStatus is copycat.SessionStatus.
type SessionStatus struct {
	ID         raftgroup.SessionID
	NodeID     string
	Preference int
}

// Sessions implements copycat.Subscription.Sessions.
func Sessions(ctx context.Context, subscription handled, s id.Structure) ([]SessionStatus, error) {
	n := nodeOf(subscription)
	if n == nil {
		return nil, errors.ErrUnsupported
	}
	owners, err := n.host.SessionNodes(ctx, s)
	if err != nil {
		return nil, n.Explain(err)
	}
	var options raftgroup.Options
	if g, here := n.host.Group(s); here {
		options = g.Status().Options
	}
	scores := n.peers.Preference().Scores(options.Placement(), n.peers.Gossip().Nodes())
	all := make([]SessionStatus, 0, len(owners))
	for _, session := range slices.Sorted(maps.Keys(owners)) {
		owner := owners[session]
		all = append(all, SessionStatus{ID: raftgroup.SessionID(session), NodeID: owner.String(), Preference: scores[owner]})
	}
	return all, nil
}
