package sites

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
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
func (s *Service) AwaitCopies(ctx context.Context, running RunningCopies) (waited bool, _ error) {
	if !HasTwo(s.Peers.Counted()) {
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
	records, err := s.withStandby(ctx)
	if err != nil {
		return false, err
	}
	if _, err := s.awaitAll(ctx, records); err != nil {
		return true, err
	}
	return true, s.outdateDisplaced(ctx, running)
}

// RunningCopies is takeover.Gate.AwaitRunningCopies.
type RunningCopies func(ctx context.Context, structures []id.Structure, stopped []datadir.Peer) (isConfirmed bool, _ error)

// outdateDisplaced lets a promotion do without the former nodes of this site's machines. It confirms the copies again,
// because only a confirmation that begins after a node has stopped covers all that the node has stored.
func (s *Service) outdateDisplaced(ctx context.Context, running RunningCopies) error {
	stopped := s.Peers.RosterService.Displaced(ctx)
	if len(stopped) == 0 {
		return context.Cause(ctx)
	}
	records, err := s.withStandby(ctx)
	if err != nil {
		return err
	}
	structures := make([]id.Structure, len(records))
	for i, r := range records {
		structures[i] = r.Structure
	}
	areRunning, err := running(ctx, structures, stopped)
	if err != nil {
		return err
	}
	if isConfirmed, err := s.awaitAll(ctx, records); err != nil || !isConfirmed || !areRunning {
		return err
	}
	return s.Peers.RosterService.Outdate(ctx, stopped)
}

// withStandby lists the structures that can have a copy in both sites, and the catalog.
func (s *Service) withStandby(ctx context.Context) ([]catalog.Record, error) {
	records, err := s.Catalog.List(ctx)
	if err != nil {
		return nil, err
	}
	own := s.newest(catalog.ID)
	records = append(records, catalog.Record{Structure: own.Structure, Incarnation: own.Incarnation})
	return slices.DeleteFunc(records, func(r catalog.Record) bool { return s.Host.StandbyObstacle(r.Options.WithDefaults()) != "" }), nil
}

// awaitAll waits for the copies of some structures. It reports whether every leader has confirmed its copy.
func (s *Service) awaitAll(ctx context.Context, records []catalog.Record) (isConfirmed bool, _ error) {
	isConfirmed = true
	for i, err := range rpc.Ask(ctx, rpc.Bounds{Parallel: parallelCopies}, records, s.awaitRecorded) {
		switch {
		case errors.Is(err, raftgroup.ErrNoStandby):
			isConfirmed = false
		case err != nil:
			return false, fmt.Errorf("this data center has no copy of %s: %w", describe(records[i].Structure), err)
		}
	}
	return isConfirmed, nil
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
		switch {
		case err == nil, errors.Is(err, api.ErrDeleted):
			return nil
		case errors.Is(err, raftgroup.ErrNoStandby), ctx.Err() != nil:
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
		_ = pace.Sleep(ctx, pollInterval) // the next attempt reports the end of ctx
	}
}
