package node

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// SessionStatus is copycat.SessionStatus.
type SessionStatus struct {
	ID          api.SessionID
	NodeID      string
	EarlyExpiry bool
	Preference  int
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
	early, err := n.host.EarlyExpiryNodes(ctx, s) // second, so that it lacks only sessions that have ended since
	if err != nil {
		return nil, n.Explain(err)
	}
	var options api.Options
	if g, here := n.host.Group(s); here {
		options = g.Status().Options
	}
	scores := n.peers.Preference().Scores(options.Placement(), n.peers.Gossip().Nodes())
	all := make([]SessionStatus, 0, len(owners))
	for _, session := range slices.Sorted(maps.Keys(owners)) {
		owner := owners[session]
		_, isEarly := early[session]
		all = append(all, SessionStatus{ID: api.SessionID(session), NodeID: owner.String(), EarlyExpiry: isEarly, Preference: scores[owner]})
	}
	return all, nil
}
