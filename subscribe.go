package copycat

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
)

// birth has a structure created, or finds it created, and joins it. It does
// not wait for the catalog any longer once the directory names a holder: a node
// that has just come up may be asked for a structure before gossip has told it
// of any, and the catalog may have no quorum.
func (n *node) birth(caller context.Context, s id.Structure, change raftgroup.OptionsChange) error {
	opt, err := n.newOptions(s, change)
	if err != nil {
		return err
	}
	created := n.births.DoChan(s.String(), func() (any, error) {
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.JoinTimeout)
		defer cancel()
		found := n.watchHolder(ctx, cancel, s)
		record, err := n.catalog.Load().Birth(ctx, s, opt, n.picker(s, opt))
		cancel()
		holder := <-found
		switch {
		case err == nil:
			return nil, n.joinCreated(s, opt, record.Nodes()...)
		case holder.IsZero() || errors.Is(err, ErrDeleted):
			return nil, err
		}
		return nil, n.joinCreated(s, opt, holder)
	})
	select {
	case result := <-created:
		return n.explain(n.explainPlacement(result.Err, opt))
	case <-caller.Done(): // the creation continues, since other callers may share it
		return fmt.Errorf("structure %s: %w", s, caller.Err())
	}
}

// joinCreated has a replica of a new structure come here, if there is none, since a subscription is likely to
// follow; but not against the pins of its options. holders are nodes that may have one.
func (n *node) joinCreated(s id.Structure, opt raftgroup.Options, holders ...id.Node) error {
	h := n.host.Load()
	if _, here := h.Group(s); here || !opt.Placement().Allows(n.cfg.DataCenter) {
		return nil
	}
	var hint id.Node
	if len(holders) > 0 {
		hint = holders[0]
	}
	return h.Join(s, hint)
}

// The pauses between two looks at the directory, which double: thousands of births may wait, and
// each one that is done changes it.
const holderPause, maxHolderPause = 10 * time.Millisecond, time.Second

// watchHolder ends a wait within a second of when the directory names a node that holds the
// structure. The channel gives that node, or none once ctx has ended.
func (n *node) watchHolder(ctx context.Context, cancel context.CancelFunc, s id.Structure) <-chan id.Node {
	found := make(chan id.Node, 1)
	go func() {
		defer close(found)
		g := n.gossip.Load()
		for pause := holderPause; ; pause = min(2*pause, maxHolderPause) {
			changed := g.Changed()
			if holders := (directory{g}).Holders(s); len(holders) > 0 {
				found <- holders[0]
				cancel()
				return
			}
			if ctx.Err() != nil { // that was the last look
				return
			}
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	return found
}

// SubscribeToDataStructureWithStringID implements CopyCat.
func (n *node) SubscribeToDataStructureWithStringID(text string, provider SnapshotProvider) (chan<- []byte, <-chan []byte, <-chan error, SnapshotConsumer, error) {
	s, err := ParseID(text)
	if err != nil {
		return nil, nil, nil, nil, err
	}
	return n.SubscribeToDataStructure(s, provider)
}

// SubscribeToDataStructure implements CopyCat.
func (n *node) SubscribeToDataStructure(s *ID, provider SnapshotProvider) (chan<- []byte, <-chan []byte, <-chan error, SnapshotConsumer, error) {
	if provider == nil {
		return nil, nil, nil, nil, fmt.Errorf("structure %s: %w", s, ErrNoProvider)
	}
	sub, err := n.subscribe(context.Background(), s, raftgroup.SubscriptionConfig{Provider: raftgroup.Provider(provider)}, raftgroup.OptionsChange{})
	if err != nil {
		return nil, nil, nil, nil, err
	}
	return sub.Propose(), sub.Commits(), sub.Errors(), sub.Consume, nil
}

// subscribe has a structure created that nobody knows, and subscribes with cfg's
// provider or state machine.
func (n *node) subscribe(ctx context.Context, s *ID, cfg raftgroup.SubscriptionConfig, creation raftgroup.OptionsChange) (*raftgroup.Subscription, error) {
	if err := n.named(s); err != nil {
		return nil, err
	}
	h := n.host.Load()
	// What is here may be removed at any moment, and the directory may err: where
	// there is no replica, the subscription itself has one got.
	if _, here := h.Group(*s); !here && len((directory{n.gossip.Load()}).Holders(*s)) == 0 {
		if err := n.birth(ctx, *s, creation); err != nil {
			return nil, err
		}
	}
	cfg.Structure, cfg.Join = *s, true
	cfg.MaxProposal, cfg.Window, cfg.ProposalTimeout = n.cfg.MaxProposalBytes, n.cfg.WindowBytes, n.cfg.ProposalTimeout
	return h.Subscribe(cfg)
}
