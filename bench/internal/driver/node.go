package driver

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/calls"
	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// member is a cluster of which one node is in this process.
type member struct {
	*cluster
	self      int // among the plan's nodes
	readDelay copycat.AllocationOption
	protected bool
}

// Protected implements remote.Protector.
func (m member) Protected() bool { return m.protected }

// Leader fails unless this node leads.
func (m member) Leader(structure int) (int, error) {
	_, err := m.cluster.Leader(structure)
	return m.self, err
}

// Term implements remote.Termed.
func (m member) Term(structure int) uint64 {
	status, _ := m.nodes[0].DataStructureStatus(m.ids[structure])
	return status.Term
}

// NewestSnapshot implements remote.Snapshotter.
func (m member) NewestSnapshot(structure int) uint64 {
	status, _ := m.nodes[0].DataStructureStatus(m.ids[structure])
	return status.Snapshot
}

// IsLearner implements remote.Learner.
func (m member) IsLearner(structure int) bool {
	status, _ := m.nodes[0].DataStructureStatus(m.ids[structure])
	return status.Role == "learner"
}

// join is a remote.Join.
func (s *settings) join(ctx context.Context, place *remote.Place, l *load.Load) (_ load.System, err error) {
	if s.call != "" || s.archive {
		return nil, calls.ErrOneProcess
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	node, err := s.startAt(place)
	if err != nil {
		return nil, err
	}
	c := &cluster{
		load: l, api: s.api, ownsChanges: s.ownsChanges, openChannels: s.openChannels, nodes: []copycat.CopyCat{node}, ids: make([]*copycat.ID, l.Plan().Structures),
		subs: make([]*subscriber, l.Plan().Structures*l.Plan().Seats()), done: make(chan struct{}),
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if err := c.awaitNodes(ctx); err != nil {
		return nil, err
	}
	readDelay := copycat.WithReadDelay(s.readDelay)
	err = l.Plan().EachStructure(ctx, births, func(structure int) (err error) {
		if c.ids[structure], err = structureID(structure); err != nil {
			return err
		}
		if first := place.FirstLeader; first != "" && first != place.Nodes[place.Self].Center {
			// The first leader is in the creator's data center.
			if err := awaitCreation(ctx, node, c.ids[structure]); err != nil {
				return err
			}
		}
		// All create it: one that only subscribed might be the first, and give it other options.
		err = node.CreateDataStructure(ctx, c.ids[structure], copycat.WithPreferredDataCenter(place.LeaderCenter), readDelay)
		if err != nil && !errors.Is(err, copycat.ErrExists) {
			return err
		}
		for seat := place.Self; seat < l.Plan().Seats(); seat += l.Plan().Nodes {
			if err := c.subscribe(seat, structure); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return member{c, place.Self, readDelay, place.Credentials != nil}, c.awaitVoters(ctx, false)
}

// awaitCreation waits until another node has created a structure.
func awaitCreation(ctx context.Context, node copycat.CopyCat, id *copycat.ID) error {
	for {
		all, err := node.DataStructures(ctx)
		if slices.ContainsFunc(all, func(s copycat.DataStructure) bool { return s.ID == *id }) {
			return nil
		}
		if late := cli.Pause(ctx, look.Seconds()); late != nil {
			return fmt.Errorf("wait for the creation of %s: %w", id, errors.Join(late, err))
		}
	}
}

// startAt starts a node that finds the others by the first one.
func (s *settings) startAt(place *remote.Place) (copycat.CopyCat, error) {
	self := place.Nodes[place.Self]
	cfg, err := s.config(self.Name, place.Dir)
	if err != nil {
		return nil, err
	}
	streams, err := netip.ParseAddrPort(self.Main.Address)
	if err != nil {
		return nil, fmt.Errorf("address for streams: %w", err)
	}
	gossip, err := netip.ParseAddrPort(self.Side.Listen)
	if err != nil {
		return nil, fmt.Errorf("address for gossip: %w", err)
	}
	cfg.Hostname, cfg.CopyCatPort = streams.Addr().String(), int(streams.Port())
	cfg.BindAddress, cfg.GossipPort = gossip.Addr().String(), int(gossip.Port())
	if cfg.DataCenter, cfg.Profile = self.Center, copycat.WAN; self.Center == "" {
		cfg.Profile = copycat.LAN
	}
	if cfg.Bootstrap = place.Self == 0; place.Self > 0 {
		cfg.PeersToContact = []string{place.Nodes[0].Side.Address}
		if s.singlePort {
			cfg.PeersToContact = []string{place.Nodes[0].Main.Address}
		}
	}
	if place.Credentials != nil {
		cfg.ClusterKey = place.Credentials.ClusterKey
		if cfg.TLS, err = place.Credentials.TLS(); err != nil {
			return nil, err
		}
	}
	return s.newNode(cfg)
}
