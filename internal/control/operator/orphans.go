package operator

import (
	"bytes"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/raftgroup"
)

// Orphan is a structure, or the catalog, of which no directory has a usable replica.
type Orphan struct {
	Group id.Group
	Nodes []id.Node // where the catalog last placed it
	// Accounted is set if it was deleted, or a running node holds it.
	Accounted bool
}

func (o *Orphan) learn(f Fact) {
	birth := o.Group.Incarnation.Birth
	held := slices.ContainsFunc(f.Uses, func(u Use) bool { return u.Life.Birth == birth })
	o.Accounted = o.Accounted || held || f.Record.Ends(birth) || f.Now && o.Group.Structure == catalog.ID
}

// Orphans compares the directories' catalogs with their replicas. Superseded replicas count if superseded is set.
// listed is false if no catalog could be read, so that the structures are unknown.
func Orphans(reports []Report, superseded bool) (orphans []Orphan, listed bool) {
	created := func(g id.Group) id.Group { g.Incarnation.Recovery = 0; return g }
	seen := make(map[id.Group]bool)
	records := []catalog.Record{{Structure: catalog.ID, Incarnation: catalog.Incarnation}}
	for _, r := range reports {
		for _, g := range r.Groups {
			if g.Deleted || (g.Phase == raftgroup.PhaseStarted || superseded && isShelved(g.Phase)) && unfit(g, nil) == nil {
				seen[created(g.key)] = true
			}
		}
		for _, m := range r.catalogs {
			records, listed = append(records, m.Living()...), true
		}
	}
	for _, rec := range records {
		if seen[created(rec.Group())] {
			continue
		}
		seen[created(rec.Group())] = true
		o := Orphan{Group: rec.Group(), Nodes: rec.Nodes()}
		for _, f := range known(reports, rec.Structure) {
			o.learn(f)
		}
		orphans = append(orphans, o)
	}
	slices.SortStableFunc(orphans, func(a, b Orphan) int { return bytes.Compare(a.Group.Structure[:], b.Group.Structure[:]) })
	return orphans, listed
}
