package catalog

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/id"
)

// How a replica gives way when an operator has rebuilt its group from another one.
// Gossip, or the catalog, tells where the later life may be; what counts is what the
// node there says of itself.

// yieldToRebuilt sets the replicas here aside whose groups have a later life
// elsewhere, as far as gossip knows. Nodes that come back together are a majority of
// the old life, and take changes until then: so this waits neither for the catalog nor
// for a turn.
func (sw *sweeper) yieldToRebuilt() {
	newest := sw.cfg.Directory.Rebuilt()
	if len(newest) == 0 {
		return
	}
	type old struct {
		group id.Group
		later []id.Node // where a later life may be
	}
	var all []old
	for g := range sw.cfg.Engine.Statuses() {
		if !g.Group.Incarnation.Less(newest[g.Group.Structure]) {
			continue // as for ever after a recovery of all structures
		}
		o := old{group: g.Group}
		for node, life := range sw.cfg.Directory.Incarnations(g.Group.Structure) {
			if node != sw.cfg.Node && isLater(life, g.Group.Incarnation) {
				o.later = append(o.later, node)
			}
		}
		if len(o.later) > 0 {
			slices.SortFunc(o.later, id.Node.Compare)
			all = append(all, o)
		}
	}
	var mu sync.Mutex
	silent := make(map[id.Node]bool) // guarded by mu; nodes that failed: once in a sweep is enough, and not for each group
	for some := range slices.Chunk(all, settledAtOnce) {
		sw.atOnce(len(some), func(i int) {
			for _, node := range some[i].later {
				mu.Lock()
				skip := silent[node]
				mu.Unlock()
				if skip {
					continue
				}
				ctx, cancel := sw.tasks.Within(sw.ctx, sw.cfg.CallTimeout)
				yielded, err := sw.yieldTo(ctx, some[i].group, node)
				cancel()
				if yielded && err == nil {
					return
				}
				if err == nil {
					continue
				}
				mu.Lock()
				known := silent[node]
				silent[node] = true
				mu.Unlock()
				if !known {
					sw.log.Warn("not known whether a replica was superseded", "group", some[i].group.String(), "peer", node.String(), "error", err)
				}
			}
		})
	}
}

// yieldToRecord is yieldToRebuilt for a replica without a leader, of whose later life
// the catalog has a record: all that there was of that life may be lost, so one of its
// nodes has to say that it runs that, or a later one.
func (sw *sweeper) yieldToRecord(ctx context.Context, g id.Group, rec Record) error {
	var errs []error
	for _, node := range rec.Nodes() {
		if node == sw.cfg.Node || ctx.Err() != nil {
			continue
		}
		yielded, err := sw.yieldTo(ctx, g, node)
		if yielded {
			return err
		}
		errs = append(errs, err)
	}
	sw.log.Warn("a replica without a leader is kept in use: the catalog has a later life of its group, and no node that runs it was found",
		"group", g.String(), "later", rec.Incarnation.String(), "error", errors.Join(errs...))
	return nil
}

// yieldTo asks a node which life of a group it runs, and sets the replica here aside
// if that is a later one.
func (sw *sweeper) yieldTo(ctx context.Context, g id.Group, node id.Node) (yielded bool, err error) {
	found, err := sw.cfg.Engine.Lives(ctx, node, g.Structure)
	if err != nil || !isLater(found, g.Incarnation) {
		return false, err
	}
	return true, sw.cfg.Engine.Supersede(ctx, g, found)
}

// isLater reports whether a life of a structure is of the same birth as another one,
// and was rebuilt after it.
func isLater(life, than id.Incarnation) bool { return life.Birth == than.Birth && than.Less(life) }
