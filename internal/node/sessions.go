package node

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
)

// SessionStatus is copycat.SessionStatus.
type SessionStatus struct {
	ID          raftgroup.SessionID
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
	live, err := n.host.LiveSessions(ctx, s)
	if err != nil {
		return nil, n.Explain(err)
	}
	var options raftgroup.Options
	if g, here := n.host.Group(s); here {
		options = g.Status().Options
	}
	scores := n.peers.Preference().Scores(options.Placement(), n.peers.Gossip().Nodes())
	all := make([]SessionStatus, 0, len(live))
	for _, l := range live {
		all = append(all, SessionStatus{ID: l.ID, NodeID: l.Node.String(), EarlyExpiry: l.EarlyExpiry, Preference: scores[l.Node]})
	}
	slices.SortFunc(all, func(a, b SessionStatus) int { return cmp.Compare(a.ID, b.ID) })
	return all, nil
}
