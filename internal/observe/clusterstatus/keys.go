package clusterstatus

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// maxKeyExamples bounds the structures that a KeyUse names.
const maxKeyExamples = 3

// Keys lists the keys that the cluster's encrypted structures need.
type Keys struct {
	Needed []KeyUse `json:"needed"` // by ID
	// Unknown says why the cluster may need other keys too. It is empty if Needed is complete.
	Unknown string `json:"unknown,omitempty"`
}

// KeyUse counts the structures that need a key, and names the first few. A store counts once.
type KeyUse struct {
	Key        uint32   `json:"key"`
	Structures int      `json:"structures"`
	Examples   []string `json:"examples"`
}

// String is one line for people. It is empty if no key is needed.
func (k Keys) String() string {
	var uses []string
	for _, use := range k.Needed {
		text := fmt.Sprintf("key %d for %s", use.Key, strings.Join(use.Examples, ", "))
		if more := use.Structures - len(use.Examples); more > 0 {
			text += fmt.Sprintf(" and %d more", more)
		}
		uses = append(uses, text)
	}
	switch needs := strings.Join(uses, "; "); {
	case k.Unknown != "" && needs != "":
		return "unknown, because " + k.Unknown + "; the cluster needs at least " + needs
	case k.Unknown != "":
		return "unknown, because " + k.Unknown
	case needs != "":
		return "the cluster needs " + needs
	}
	return ""
}

// addKeys gives each structure the keys of all its reported replicas, since a lagging one may list an older key.
// A replica's state covers its whole group, unless the group has gone on without it.
func (m *merger) addKeys(structures []Structure) {
	keys, known := make(map[string][]uint32), make(map[string]bool)
	for _, report := range m.reports {
		for _, r := range report.Replicas {
			if len(r.Members) > 0 && !r.Deleted {
				s := r.Group.Structure.String()
				keys[s], known[s] = append(keys[s], r.Keys...), true
			}
		}
	}
	unknown := make(map[string]bool)
	for _, s := range structures {
		if !s.Catalog && (!known[s.ID] || len(keys[s.ID]) > 0 && s.State == NoQuorum) {
			unknown[s.ID], unknown[s.Parent] = true, true
		}
		if s.Parent != "" {
			keys[s.Parent] = append(keys[s.Parent], keys[s.ID]...)
		}
	}
	for i, s := range structures {
		slices.Sort(keys[s.ID])
		structures[i].Keys, structures[i].KeysUnknown = slices.Compact(keys[s.ID]), unknown[s.ID]
	}
}

// neededKeys sums up the structures, in which each store precedes its shards. A cluster without any sign of
// encryption does not become unknown merely because a node is down.
func neededKeys(structures []Structure, nodes []Node) *Keys {
	uses, unknown, store := make(map[uint32]KeyUse), 0, ""
	for _, s := range structures {
		if s.Parent != "" && s.Parent == store {
			continue
		}
		if store = s.ID; s.KeysUnknown {
			unknown++
		}
		for _, key := range s.Keys {
			use := uses[key]
			if use.Key, use.Structures = key, use.Structures+1; len(use.Examples) < maxKeyExamples {
				use.Examples = append(use.Examples, cmp.Or(s.Name, s.ID))
			}
			uses[key] = use
		}
	}
	k := &Keys{Needed: slices.AppendSeq([]KeyUse{}, maps.Values(uses))}
	slices.SortFunc(k.Needed, func(a, b KeyUse) int { return cmp.Compare(a.Key, b.Key) })
	switch silent := slices.IndexFunc(nodes, func(n Node) bool { return n.State == Unreachable }); {
	case silent >= 0 && len(uses)+unknown > 0:
		k.Unknown = "node " + UniqueNames(nodes).Of(nodes[silent].ID) + " does not answer"
	case unknown > 0:
		k.Unknown = english.Plural(unknown, "structure has", "structures have") + " no running replica"
	}
	return k
}
