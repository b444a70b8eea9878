package clusterstatus

import (
	"cmp"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/boolean"
)

// Label is what a node knows of a structure's name. See catalog.Label.
type Label struct {
	Structure, Parent id.Structure
	Name, Kind        string
}

// Store sums up a sharded store together with its shards.
type Store struct {
	Shards int            `json:"shards"`
	Bytes  int64          `json:"bytes"`
	State  StructureState `json:"state"` // the worst
}

var worstFirst = []StructureState{NoQuorum, NoLeader, Degraded, Available}

func compareStates(a, b StructureState) int {
	return slices.Index(worstFirst, a) - slices.Index(worstFirst, b)
}

// label gives the structures the labels that any node knows. One with a kind says more.
func label(structures []Structure, reports []*Report) {
	labels := make(map[string]Label)
	for _, r := range reports {
		for _, l := range r.Labels {
			if s := l.Structure.String(); labels[s].Kind == "" {
				labels[s] = l
			}
		}
	}
	for i := range structures {
		s := &structures[i]
		l := labels[s.ID]
		if s.Name, s.Kind = l.Name, l.Kind; !l.Parent.IsZero() {
			s.Parent = l.Parent.String()
		}
	}
}

// arrange sums up the stores, and returns the structures with the worst first and each store followed by its shards.
func arrange(structures []Structure) []Structure {
	listed, shards := make(map[string]bool), make(map[string][]Structure)
	for _, s := range structures {
		listed[s.ID] = s.Parent == ""
	}
	var top []Structure
	for _, s := range structures {
		if listed[s.Parent] {
			shards[s.Parent] = append(shards[s.Parent], s)
		} else {
			top = append(top, s)
		}
	}
	for i, s := range top {
		if len(shards[s.ID]) == 0 {
			continue
		}
		store := &Store{Shards: len(shards[s.ID]), Bytes: s.Bytes, State: s.State}
		for _, shard := range shards[s.ID] {
			if store.Bytes += shard.Bytes; compareStates(shard.State, store.State) < 0 {
				store.State = shard.State
			}
		}
		top[i].Store = store
	}
	slices.SortFunc(top, func(a, b Structure) int {
		return cmp.Or(
			compareStates(a.Whole().State, b.Whole().State), boolean.Compare(b.Catalog, a.Catalog),
			boolean.Compare(a.Name == "", b.Name == ""), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID),
		)
	})
	out := make([]Structure, 0, len(structures))
	for _, s := range top {
		slices.SortFunc(shards[s.ID], func(a, b Structure) int { return CompareShards(a.Name, b.Name) })
		out = append(append(out, s), shards[s.ID]...)
	}
	return out
}

// CompareShards orders the names of one store's shards by their numbers.
func CompareShards(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) }

// Whole returns the size and state of a structure including its shards.
func (s Structure) Whole() Store {
	if s.Store != nil {
		return *s.Store
	}
	return Store{Bytes: s.Bytes, State: s.State}
}

// nameSubjects adds the structures' names to the conditions and events.
func (c *Cluster) nameSubjects() {
	names := make(map[string]string)
	for _, s := range c.Structures {
		names[s.ID] = s.Name
	}
	for i, condition := range c.Conditions {
		c.Conditions[i].StructureName = cmp.Or(names[condition.Structure], condition.StructureName)
	}
	for i, e := range c.Events {
		c.Events[i].StructureName = names[e.Structure]
	}
}
