package promotion

import (
	"context"
	"errors"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// homebound is a group whose options allow no copy in a second site. A promotion cannot have taken it over.
type homebound struct {
	Group   id.Group
	Applied uint64
	Voters  map[id.Replica]id.Node
	Options api.Options
}

func isHomebound(o api.Options) bool {
	return o.Voters == 1 || o.DataCenters == 1 || len(o.PinnedDataCenters) == 1
}

// register gives a homebound group a record, unless this timeline has a use for its name. Otherwise a pinned store
// that grew during the partition would lose its new shards.
func (s *Service) register(ctx context.Context, h homebound) error {
	structure, life := h.Group.Structure, h.Group.Incarnation
	record, err := s.Catalog.Record(ctx, structure)
	if err != nil || !record.Incarnation.Less(life) || !catalog.Predates(record.Incarnation, s.Timelines.Current()) {
		return err
	}
	if record.Lives() {
		if !isHomebound(record.Options) || s.isInUse(ctx, record) {
			return nil
		}
	}
	err = s.Catalog.Describe(ctx, h.Group, h.Applied, h.Voters, h.Options)
	if errors.Is(err, api.ErrDeleted) || errors.Is(err, catalog.ErrUnknown) {
		return nil
	}
	return err
}

// isInUse reports whether a live node of this timeline has a replica of a record's group. The nodes that are behind
// refuse to answer.
func (s *Service) isInUse(ctx context.Context, record catalog.Record) bool {
	holdings := s.Catalog.HoldingsOn(ctx, record.Structure, s.Peers.Holders(record.Structure))
	return slices.ContainsFunc(holdings, func(o catalog.Holding) bool { return o.Life == record.Incarnation })
}

// deletions are groups that a timeline's catalog names, and that a site has deleted in the abandoned history.
type deletions struct {
	Site   string
	Groups []id.Group
}

// reportDeletions tells a peer which of the listed groups this node's own catalog has as deleted.
func (s *Service) reportDeletions(ctx context.Context, peer id.Node, l *listing) error {
	own := catalog.NewMachine()
	if snapshot, err := s.Catalog.LocalSnapshot(); err != nil || own.Restore(snapshot) != nil {
		return nil // this node has no usable copy, and one that has will report them
	}
	d := deletions{Site: s.Peers.DataCenter}
	for _, g := range l.Named {
		record, _ := own.Record(g.Structure)
		if record.Ends(g.Incarnation.Birth) && catalog.Predates(g.Incarnation, l.History.Last()) {
			d.Groups = append(d.Groups, g)
		}
	}
	if len(d.Groups) == 0 {
		return nil
	}
	return s.ask(ctx, peer, question{Deleted: &d}).err
}

// unregister marks a homebound group as deleted, if it lived in the site that has deleted it. No replica of it is
// left, so its record would block its name, and fail every backup.
func (s *Service) unregister(ctx context.Context, site string, g id.Group) error {
	record, err := s.Catalog.Record(ctx, g.Structure)
	isNamed := record.Lives() && record.Group() == g
	if err != nil || !isNamed || !isHomebound(record.Options) {
		return err
	}
	mayVoteElsewhere := slices.ContainsFunc(record.Nodes(), func(node id.Node) bool {
		o, known := s.Peers.Recorded(node)
		return known && !o.NonVoting && !placement.SameDataCenter(o.DataCenter, site)
	})
	if mayVoteElsewhere || s.isInUse(ctx, record) {
		return nil
	}
	return s.Catalog.Delete(ctx, g.Structure, g.Incarnation.Birth)
}
