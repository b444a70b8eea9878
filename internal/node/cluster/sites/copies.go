package sites

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/raftgroup"
)

// parallelCopies bounds the groups that AwaitCopies asks at once. Each takes a few round trips between the sites.
const parallelCopies = 128

// HasTwo reports whether the voting nodes are in exactly two data centers.
func HasTwo(nodes []gossip.Node) bool {
	_, whole, _ := Topology{Nodes: nodes}.split()
	return len(sitesOf(whole)) == 2
}

// RecordPairing stores Identity.PairedSince once. A promotion learns from it that a structure was created while
// this node was there to get a copy, so that the lack of one is not that of a node which came later.
func (s *Service) RecordPairing(ctx context.Context) {
	if s.Pair().Nodes[s.Peers.Self] == "" || s.Dir.Identity().PairedSince != 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	began := s.Peers.Timelines.Current()
	if _, index, err := s.Catalog.ListAsOf(ctx, 0); err == nil && began == s.Peers.Timelines.Current() {
		_ = s.Dir.Change(func(i *datadir.Identity) { i.PairedSince = index }) // the next call tries again, and a condition reports the disk
	}
}

// AwaitCopies waits, on a voting node of the standby site, until that site has a copy of the catalog and of every
// structure that can have one. It reports whether it has asked. A drained site gets no new copies, so it does not wait.
//
// It asks the leader of every group, which wakes quiesced ones. Gossip would show a replica that is still being filled.
func (s *Service) AwaitCopies(ctx context.Context) (waited bool, _ error) {
	if !HasTwo(s.Nodes()) {
		return false, nil
	}
	if _, err := s.Primary(ctx); err != nil {
		return false, err
	}
	if p := s.refreshPair(); p.Nodes == nil || p.Nodes[s.Peers.Self] != p.Standby {
		return false, nil
	}
	s.RecordPairing(ctx)
	if s.isDrainedHere() {
		return false, nil
	}
	records, err := s.Catalog.List(ctx)
	if err != nil {
		return false, err
	}
	own := s.newest(catalog.ID)
	records = append(records, catalog.Record{Structure: own.Structure, Incarnation: own.Incarnation})
	records = slices.DeleteFunc(records, func(r catalog.Record) bool { return s.Host.StandbyObstacle(r.Options.WithDefaults()) != "" })
	for i, err := range rpc.Ask(ctx, rpc.Bounds{Parallel: parallelCopies}, records, s.awaitRecorded) {
		if err != nil {
			return true, fmt.Errorf("this data center has no copy of %s: %w", describe(records[i].Structure), err)
		}
	}
	return len(records) > 0, nil
}

// isDrainedHere reports whether no live node of this site takes new replicas.
func (s *Service) isDrainedHere() bool {
	return !slices.ContainsFunc(s.Peers.LiveVoters(), func(n placement.Node) bool { return placement.SameDataCenter(n.DataCenter, s.Peers.DataCenter) })
}

func describe(s id.Structure) string {
	if s == catalog.ID {
		return "the catalog"
	}
	return "structure " + s.String()
}

// awaitRecorded waits for the copy of a structure in whatever incarnation it has by now.
func (s *Service) awaitRecorded(ctx context.Context, r catalog.Record) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, shardset.LookupTimeout)
		err := s.awaitCopy(attempt, r.Group(), r.Nodes(), nil)
		cancel()
		needsNone := errors.Is(err, raftgroup.ErrDeleted) || errors.Is(err, raftgroup.ErrNoStandby)
		cannotTell := errors.Is(err, raftgroup.ErrUpgradeRequired) // its leader runs an earlier release
		switch {
		case err == nil, needsNone, cannotTell:
			return nil
		case ctx.Err() != nil:
			return err
		case r.Structure == catalog.ID:
			r.Incarnation = s.newest(catalog.ID).Incarnation
		default:
			now, lookupErr := s.Catalog.Record(ctx, r.Structure)
			if lookupErr != nil || !now.Lives() {
				return lookupErr
			}
			r = now
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
}
