package promotion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// The pause between two rounds doubles. A promotion without trouble takes five.
	roundPause, maxRoundPause = 5 * time.Millisecond, 500 * time.Millisecond
	// confirmTime bounds a round's wait for leaders. It is longer than an election.
	confirmTime = 3 * time.Second
)

// complete runs rounds until a survey finds nothing left to do.
func (r *run) complete(ctx context.Context) error {
	for pause := roundPause; ; pause = min(2*pause, maxRoundPause) {
		plan, err := r.look(ctx, false)
		if err != nil {
			return err
		}
		if plan[0].action == nodestatus.ActionNoCopy {
			return fmt.Errorf("the catalog: %s", plan[0].note)
		}
		// The catalog comes first. Until it has a quorum, its copy may lack creations and deletions.
		pending := plan[:1]
		if r.isDone(plan[0]) {
			pending = slices.DeleteFunc(plan, r.isDone)
		}
		if len(pending) == 0 {
			return r.Sites.Announce(ctx, r.Peers.DataCenter)
		}
		if err := r.order(ctx, pending); err != nil {
			return err
		}
		err = r.confirm(ctx, pending)
		if !sleep(ctx, pause) {
			return fmt.Errorf("%d structures are not ready, such as %s: %w", len(pending), pending[0].structure, errors.Join(err, ctx.Err()))
		}
	}
}

// isDone reports whether a structure needs nothing more, or cannot be helped.
func (r *run) isDone(v verdict) bool {
	if v.action != nodestatus.ActionKeep {
		return v.action != nodestatus.ActionRebuild
	}
	return r.confirmed[v.current.Group] && len(v.stale()) == 0 && r.isRecorded(v)
}

// isRecorded reports whether the catalog has a group's incarnation, or for the catalog itself, the new primary.
func (r *run) isRecorded(v verdict) bool {
	if v.structure == catalog.ID {
		return placement.SameDataCenter(v.current.Options.PreferredDataCenter, r.Peers.DataCenter)
	}
	return v.record.Group() == v.current.Group
}

// order has the nodes rebuild groups, and set aside what earlier rebuilds have superseded.
func (r *run) order(ctx context.Context, pending []verdict) error {
	all := map[id.Node]*orders{}
	of := func(node id.Node) *orders {
		all[node] = cmp.Or(all[node], new(orders))
		return all[node]
	}
	for _, v := range pending {
		for _, c := range v.stale() {
			o := of(c.Node)
			o.Supersede = append(o.Supersede, supersedeOrder{Group: c.Group, By: v.current.Group.Incarnation})
		}
		// A replica that has just been rebuilt shows its old voters until it has replayed its log.
		if v.action == nodestatus.ActionRebuild && !v.current.Replaying {
			o := of(v.usable[0].Node)
			o.Rebuild = append(o.Rebuild, rebuildOrder{Group: v.current.Group, Beyond: v.beyond, Case: operator.RunningCase(v.usable)})
		}
	}
	return errors.Join(rpc.AskAll(ctx, 0, slices.Collect(maps.Keys(all)), func(ctx context.Context, node id.Node) error {
		if err := r.call(ctx, node, request{Ballot: r.ballot, Orders: all[node]}).err; err != nil {
			return fmt.Errorf("node %s: %w", node, err)
		}
		return nil
	})...)
}

// confirm has the quorum of each group answer, and records the group in the catalog. Without that record, a
// program could create the structure a second time. The next round repeats what fails.
func (r *run) confirm(ctx context.Context, pending []verdict) (first error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTime)
	defer cancel()
	kept := slices.DeleteFunc(slices.Clone(pending), func(v verdict) bool { return v.action != nodestatus.ActionKeep })
	for i, err := range rpc.Ask(ctx, rpc.Bounds{Parallel: parallel}, kept, r.confirmOne) {
		if err == nil {
			r.confirmed[kept[i].current.Group] = true
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (r *run) confirmOne(ctx context.Context, v verdict) error {
	c := v.current
	if _, err := r.Host.Tail(ctx, c.Group, 0, 0, c.Node); err != nil {
		return err
	}
	switch {
	case v.structure == catalog.ID && !r.isRecorded(v):
		return r.Sites.Record(ctx, r.Peers.DataCenter)
	case v.structure == catalog.ID:
		_, err := r.Catalog.Record(ctx, id.Structure{15: 1}) // any ID: some node's copy is current after this commit
		return err
	case r.isRecorded(v):
		return nil
	}
	err := r.Catalog.Describe(ctx, c.Group, c.Applied, c.Voters, c.Options)
	if errors.Is(err, raftgroup.ErrDeleted) {
		return nil // the next survey shows that
	}
	return err
}
