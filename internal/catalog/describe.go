package catalog

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// description is what a leader's node tells the catalog of its group.
type description struct {
	life    id.Incarnation
	voters  map[id.Replica]id.Node
	options api.Options
}

func (d description) equal(o description) bool {
	return d.life == o.life && maps.Equal(d.voters, o.voters) && reflect.DeepEqual(d.options, o.options)
}

// knownDescription is a description that the catalog has.
type knownDescription struct {
	description
	as    *api.GroupStatus // that said the same last: while it is the newest there is no news
	sweep uint64           // the last one that saw the group led here
}

// describeAll leaves hints with the catalog about the groups that are led here, when
// their voters or their options have changed: a node that comes back after a
// long time finds the group by them, and a listing shows them. Learners come
// and go with subscribers, and are told along with the next change. life is the
// catalog's own, as its replica here has it. What was told of groups that are not
// led here any more is forgotten. The error is the first one that ends a sweep;
// nobody is asked after it.
func (sw *sweeper) describeAll(st *sweepState, groups iter.Seq[*api.GroupStatus], life id.Incarnation) error {
	if elsewhere := sw.catalogElsewhere(); life.Less(elsewhere) {
		life = elsewhere
	}
	st.onCatalogLife(life, groups)
	st.sweeps++
	now, follows := sw.cfg.Clock.Now(), sw.follower.follows()
	led, before := 0, len(st.described)
	var failed error
	for g := range groups {
		if !g.IsLeader {
			continue
		}
		t := st.described[g.Group.Structure]
		if t != nil && t.sweep != st.sweeps {
			t.sweep = st.sweeps
			led++
		}
		if failed == nil && (t == nil || t.as != g) && !g.Joint && !g.Deleted && g.Group.Structure != ID {
			failed = sw.describeGroup(st, g, t, now, follows)
		}
	}
	if led < before {
		maps.DeleteFunc(st.described, func(_ id.Structure, t *knownDescription) bool { return t.sweep != st.sweeps })
	}
	return failed
}

// describeGroup leaves a hint about one group with news, if the catalog has to be told.
// follows says that this node can answer for the catalog: then what the catalog
// knows costs no more than the look at the group did, and is looked up for as many as
// there are. Only round trips and commits are rationed.
func (sw *sweeper) describeGroup(st *sweepState, g *api.GroupStatus, t *knownDescription, now time.Time, follows bool) error {
	st.settled = false
	d := description{life: g.Group.Incarnation, voters: g.Voters, options: g.Options}
	if t != nil && t.equal(d) {
		t.as = g
		return nil
	}
	if at, ok := st.refused[g.Group]; ok && now.Sub(at) < askEvery*sw.cfg.Patience {
		return nil
	}
	unconfirmed := st.unconfirmed[g.Group.Structure]
	known := follows && !unconfirmed && sw.follower.recordHere(g.Group.Structure).says(d)
	if !known {
		if st.budget <= 0 {
			return nil
		}
		st.budget--
		ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
		handled, err := sw.shelveAbandoned(ctx, g.Group) // a description would register it
		if cancel(); handled {
			return sw.sweepError(err, g.Group.Structure)
		}
		if err := sw.sendDescription(g, d, unconfirmed); err != nil {
			if errors.Is(err, ErrDeleted) {
				st.refused[g.Group] = now
				err = sw.endDeleted(g.Group, err)
			}
			return sw.sweepError(err, g.Group.Structure)
		}
	}
	st.described[g.Group.Structure] = &knownDescription{description: d, as: g, sweep: st.sweeps}
	delete(st.unconfirmed, g.Group.Structure)
	delete(st.refused, g.Group)
	return nil
}

// recordHere is the record that the machine here has; zero if it has none.
func (f *follower) recordHere(structure id.Structure) Record {
	f.mu.Lock()
	defer f.mu.Unlock()
	rec, _ := f.machine.Record(structure)
	return rec
}

// catalogElsewhere is the newest life of the catalog that other nodes tell of.
func (sw *sweeper) catalogElsewhere() (newest id.Incarnation) {
	for _, life := range sw.cfg.Directory.Incarnations(ID) {
		if newest.Less(life) {
			newest = life
		}
	}
	return newest
}

// catalogReborn reports whether other nodes tell of a life of the catalog that is newer
// than what onCatalogLife has heard of.
func (sw *sweeper) catalogReborn(st *sweepState) bool { return st.catalog.Less(sw.catalogElsewhere()) }

// onCatalogLife forgets what the catalog was told before it was rebuilt: the replica that
// it was rebuilt from may not have had it. What is here then is told by a commit, since
// a holder of the old life may still answer lookups.
func (st *sweepState) onCatalogLife(life id.Incarnation, groups iter.Seq[*api.GroupStatus]) {
	if !st.catalog.Less(life) {
		return
	}
	st.catalog = life
	clear(st.described)
	clear(st.refused)
	for _, ended := range st.ended {
		ended.marked = false
	}
	for g := range groups {
		if life.Recovery > 0 && g.Group.Structure != ID {
			st.unconfirmed[g.Group.Structure] = true
		}
	}
}

// sendDescription leaves one hint, unless a lookup finds that the catalog knows; always if
// that may be an earlier life of the catalog (unconfirmed). ErrDeleted says that the
// group is about to learn of its deletion, or that the catalog has another life
// of the structure beside it.
func (sw *sweeper) sendDescription(g *api.GroupStatus, d description, unconfirmed bool) error {
	ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
	defer cancel()
	if !unconfirmed {
		rec, _, err := sw.client.lookup(ctx, g.Group.Structure)
		if err != nil {
			return err
		}
		if rec.says(d) {
			return nil
		}
	}
	if err := sw.client.Describe(ctx, g.Group, g.Applied, memberHint(g), g.Options); err != nil {
		return fmt.Errorf("tell the catalog of group %s, which is led here: %w", g.Group, err)
	}
	return nil
}

// endDeleted commits the end of a group that is led here, if the catalog proves
// by a commit that it was deleted. A group that ends by DeleteStructure has ended
// before its record is marked; but one that an operator has rebuilt, from a
// replica that had not heard of its end, lives again, and so may one of which all
// replicas were taken for lost. refused is what the catalog said to the hint.
func (sw *sweeper) endDeleted(g id.Group, refused error) error {
	ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
	defer cancel()
	now, err := sw.client.command(ctx, barrierCommand{g.Structure})
	if err != nil {
		return err
	}
	if !now.Record.provesEnd(g, now.Index) {
		sw.duplicates.note(g, now.Record)
		return refused
	}
	sw.log.Error("ending a group that is led here: its structure was deleted, and this replica had not heard of it", "group", g.String())
	if _, err := sw.cfg.Engine.EndGroup(ctx, g.Structure, g.Incarnation.Birth, sw.cfg.Node); err != nil {
		return fmt.Errorf("end group %s, which was deleted: %w", g, err)
	}
	return nil
}

// says reports whether a record has what a description would tell.
func (r Record) says(d description) bool {
	known := r.Hint
	if known == nil {
		known = r.Members
	}
	return r.Lives() && r.Incarnation == d.life && reflect.DeepEqual(r.Options, d.options) && holds(known, d.voters)
}

// holds reports whether a hint names all voters.
func holds(hint, voters map[id.Replica]id.Node) bool {
	for r, n := range voters {
		if hint[r] != n {
			return false
		}
	}
	return len(voters) > 0
}

// memberHint is the voters and, as far as a hint takes them, the learners; one
// replica of a node.
func memberHint(g *api.GroupStatus) map[id.Replica]id.Node {
	out := make(map[id.Replica]id.Node)
	on := make(map[id.Node]bool)
	for _, some := range []map[id.Replica]id.Node{g.Voters, g.Learners} {
		for _, r := range slices.Sorted(maps.Keys(some)) {
			if n := some[r]; len(out) < maxHint && !on[n] && !n.IsZero() {
				out[r], on[n] = n, true
			}
		}
	}
	return out
}
