package upgrade

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// newsWait is how long Finalize lets gossip bring the level of a node that has just restarted.
	newsWait     = 10 * time.Second
	pollInterval = 100 * time.Millisecond
)

// Finalize implements copycat.FinalizeUpgrade.
func (s *Service) Finalize(ctx context.Context) error {
	patience, cancel := context.WithTimeout(ctx, newsWait)
	defer cancel()
	for {
		var refusal error
		r, err := s.change(func(r datadir.Upgrade) datadir.Upgrade {
			if r.Final < s.Level {
				c := s.survey()
				refusal = c.refusal()
			}
			if refusal != nil {
				return r
			}
			return withHold(raise(r, s.Level, ByOperator), false)
		})
		switch {
		case err != nil:
			return err
		case refusal == nil:
			return s.awaitSpread(ctx, r)
		case pace.Sleep(patience, pollInterval) != nil:
			return refusal
		}
	}
}

// refusal says why the upgrade cannot be finalized, or is nil.
func (c census) refusal() error {
	const remedy = "copycat remove-node removes a node that is permanently gone"
	switch doubters := c.doubters(); {
	case len(c.older) > 0:
		return fmt.Errorf("%w: upgrade nodes %v first; %s", api.ErrUpgradeRequired, c.older, remedy)
	case len(c.unknown) > 0:
		return fmt.Errorf("%w: start nodes %v, whose version is unknown; %s", api.ErrUpgradeRequired, c.unknown, remedy)
	case c.alone:
		return fmt.Errorf("%w: this node has not found the other nodes, so their versions are unknown", api.ErrUpgradeRequired)
	case len(doubters) > 0:
		return fmt.Errorf("%w: nodes %v know of a node that may be older; copycat upgrade names it there", api.ErrUpgradeRequired, doubters)
	}
	return nil
}

// Hold implements copycat.HoldUpgrade.
func (s *Service) Hold(ctx context.Context, hold bool) error {
	r, err := s.change(func(r datadir.Upgrade) datadir.Upgrade {
		r.Waiting = r.Waiting || isHeld(r) && !hold // a whole week follows the hold
		return withHold(r, hold)
	})
	if err == nil {
		err = s.awaitSpread(ctx, r)
	}
	if now := s.State(); err == nil && (now.Held != hold || hold && now.Final > r.Final) {
		return errors.New("a concurrent change has overtaken this one: see copycat upgrade")
	}
	return err
}

// awaitSpread waits until the live nodes that keep a record have stored r's news. One of them must be a voting
// node, because finalizing by time does not wait for the others.
func (s *Service) awaitSpread(ctx context.Context, r datadir.Upgrade) error {
	for {
		var lagging *gossip.Node
		voterHasIt := false
		for _, o := range s.Peers.Gossip().Nodes() {
			switch st, published := statementOf(o); {
			case !o.Alive || !published:
			case st.final < r.Final || st.hold < r.Hold:
				lagging = &o
			case !o.NonVoting:
				voterHasIt = true
			}
		}
		switch {
		case lagging == nil && voterHasIt:
			return nil
		case pace.Sleep(ctx, pollInterval) == nil:
		case lagging != nil:
			return fmt.Errorf("it is recorded on this node and spreads, but node %s has not confirmed it: %w", lagging.ID, ctx.Err())
		default:
			return fmt.Errorf("it is recorded on this node, but no upgraded voting node has confirmed it: %w", ctx.Err())
		}
	}
}
