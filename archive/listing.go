package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// firstTimeout bounds the first request for a group's entries, which waits for its quorum, and pageTimeout each later one.
	firstTimeout, pageTimeout = 1500 * time.Millisecond, 15 * time.Second
	// askPatience is how long after its first attempt a group's other replicas are still asked.
	askPatience = time.Second
	listTimeout = 10 * time.Second
)

var errCatalogSuperseded = errors.New("this node's replica of the catalog was superseded")

// listing follows the catalog. It commits a command only until it knows how the catalog's index relates to its
// commits, because a command for each look would keep the cluster, and any second archive, from ever idling.
type listing struct {
	source
	index, commits uint64 // of the catalog's log, as far as records includes it
	offset         *uint64
	records        []catalog.Record
}

// source reads one group's log from its replicas.
type source struct {
	group id.Group
	hints []id.Node // where else replicas may be
	avoid id.Node   // the last one that has failed
}

// tail asks the replicas in turn. It prefers a local one that keeps up, and then the leader.
func (s *source) tail(ctx context.Context, service *archiving.Service, v archiving.Survey, req archiving.TailRequest, timeout time.Duration) (raftgroup.LogRun, id.Node, error) {
	rank := func(h archiving.Holding) int {
		switch {
		case h.Node == s.avoid:
			return 3
		case h.Node == service.Peers.Self && h.Applied > req.After:
			return 0
		case h.Leads:
			return 1
		}
		return 2
	}
	holders := slices.Clone(v.Replicas[s.group])
	for _, node := range s.hints {
		if len(v.Replicas[s.group]) == 0 && slices.Contains(v.Nodes, node) { // the group may be newer than the poll
			holders = append(holders, archiving.Holding{Node: node})
		}
	}
	slices.SortStableFunc(holders, func(a, b archiving.Holding) int { return cmp.Compare(rank(a), rank(b)) })
	if len(holders) == 0 {
		return raftgroup.LogRun{}, id.Node{}, errors.New("no replica answers the archiver: its nodes are down or unreachable")
	}
	var errs []error
	req.Group = s.group
	for began := time.Now(); len(holders) > 0 && time.Since(began) < askPatience; holders = holders[1:] {
		t, err := ask(ctx, service, holders[0].Node, req, timeout)
		if err == nil {
			return t, holders[0].Node, nil
		}
		s.avoid, errs = holders[0].Node, append(errs, err)
	}
	return raftgroup.LogRun{}, id.Node{}, errors.Join(errs...)
}

func ask(ctx context.Context, service *archiving.Service, node id.Node, req archiving.TailRequest, timeout time.Duration) (raftgroup.LogRun, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return service.Tail(ctx, node, req)
}

// followCatalog brings the listing up to date, or fails if the catalog has no quorum.
func (a *archiver) followCatalog(ctx context.Context, v archiving.Survey) error {
	newest := id.Group{Structure: catalog.ID}
	for g := range v.Replicas {
		if g.Structure == catalog.ID && newest.Incarnation.Less(g.Incarnation) {
			newest = g
		}
	}
	if own, here := a.node.Host().GroupStatus(catalog.ID); here && own.Group.Incarnation.Less(newest.Incarnation) {
		return errCatalogSuperseded
	}
	l := &a.listing
	if l.group.Incarnation.Less(newest.Incarnation) {
		*l = listing{source: source{group: newest}}
	}
	if l.index != 0 && v.EndsAt(l.group, l.index) {
		return nil
	}
	if err := l.refresh(ctx, a, v); err != nil {
		return fmt.Errorf("%w: %w", catalog.ErrCatalogUnavailable, err)
	}
	return nil
}

func (l *listing) refresh(ctx context.Context, a *archiver, v archiving.Survey) error {
	end := func() (raftgroup.LogRun, error) {
		t, _, err := l.tail(ctx, a.node.Archiving(), v, archiving.TailRequest{After: math.MaxUint64}, firstTimeout)
		return t, err
	}
	now, err := end()
	if err != nil {
		return err
	}
	if l.index != 0 && now.Commits == l.commits {
		l.index = now.Index
		return nil
	}
	var index uint64
	if l.offset != nil {
		index = now.Commits + *l.offset
	}
	listing, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	records, asOf, err := a.node.Catalog().ListAsOf(listing, index)
	if err != nil {
		l.offset = nil // the next attempt depends on nothing
		return err
	}
	if index == 0 {
		if after, err := end(); err == nil && after.Commits == now.Commits+1 { // which is the listing's own command
			now, l.offset = after, new(asOf-after.Commits)
		}
	}
	l.index, l.commits, l.records = now.Index, now.Commits, records
	return nil
}

// living returns the structures that exist, each in its newest incarnation. A recovered catalog lacks some until
// their leaders have registered them again, and it learns of deletions and recoveries after the replicas do.
func (l *listing) living(v archiving.Survey) map[id.Structure]catalog.Record {
	all := make(map[id.Structure]catalog.Record, len(l.records))
	for _, r := range l.records {
		all[r.Structure] = r
	}
	for g, holders := range v.Replicas {
		r := all[g.Structure]
		led := slices.ContainsFunc(holders, func(h archiving.Holding) bool { return h.Leads })
		if led && g.Structure != catalog.ID && (!r.Lives() || r.Incarnation.Birth == g.Incarnation.Birth && r.Incarnation.Less(g.Incarnation)) {
			r.Structure, r.Incarnation = g.Structure, g.Incarnation
			all[g.Structure] = r
		}
	}
	for s, r := range all {
		if slices.ContainsFunc(v.Replicas[r.Group()], func(h archiving.Holding) bool { return h.Deleted }) {
			delete(all, s)
		}
	}
	return all
}
