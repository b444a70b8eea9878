package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// maxStandbyLag is the lag from which a warning is raised.
	maxStandbyLag = 10 * time.Second
	// maxNamedBehind bounds the structures that such a warning names.
	maxNamedBehind = 5
)

// standbyConditions has at most one condition of each kind, because a partition affects all structures alike.
func (f *Facts) standbyConditions() (found []Condition) {
	var behind, missing []*api.GroupStatus
	for _, g := range f.Groups {
		switch {
		case f.Pair.Lag(g, f.Now) < maxStandbyLag:
		case f.hasCopyInBothSites(g):
			behind = append(behind, g)
		default:
			missing = append(missing, g)
		}
	}
	if len(behind) > 0 {
		found = append(found, Condition{
			Kind: condition.StandbyBehind, Severity: condition.Warning,
			Cause:  fmt.Errorf("%w: the standby site is behind in %s", fault.ErrUnderReplicated, f.describeLagging(behind)),
			Remedy: "check the link between the sites, and the standby's nodes and disks; a promotion now would lose the changes of that time",
		})
	}
	if len(missing) > 0 {
		found = append(found, Condition{
			Kind: condition.StandbyMissing, Severity: condition.Warning,
			Cause:  fmt.Errorf("%w: the standby site has no copy of %s", fault.ErrUnderReplicated, f.describeLagging(missing)),
			Remedy: "start, reconnect or undrain the standby's nodes, and check their disk space; if the site is permanently gone, see copycat remove-node -h",
		})
	}
	return found
}

// thirdSiteConditions reports a lost site that has returned after another one took its place.
func (f *Facts) thirdSiteConditions() []Condition {
	if len(f.Pair.Returned) == 0 {
		return nil
	}
	return []Condition{{
		Kind: condition.ThirdSite, Severity: condition.Warning,
		Cause: fmt.Errorf("%w: data center %q has returned after another one took its place, so there are more than two, and AwaitStandby fails",
			raftgroup.ErrNoStandby, f.Pair.Returned[0]),
		Remedy: `retire the nodes of one site with copycat leave, or with copycat remove-node if they are down; to keep all sites, run copycat primary -clear`,
	}}
}

func (f *Facts) hasCopyInBothSites(g *api.GroupStatus) bool {
	nodes := slices.AppendSeq(slices.Collect(maps.Values(g.Voters)), maps.Values(g.Learners))
	return slices.ContainsFunc(nodes, f.isInOtherSite)
}

func (f *Facts) isInOtherSite(node id.Node) bool {
	return f.Pair.Nodes[node] != "" && f.Pair.Nodes[node] != f.Pair.Nodes[f.Self]
}

// describeLagging names the groups with the largest lags.
func (f *Facts) describeLagging(groups []*api.GroupStatus) string {
	slices.SortFunc(groups, func(a, b *api.GroupStatus) int {
		return cmp.Or(a.StandbyBehind.Compare(b.StandbyBehind), slices.Compare(a.Group.Structure[:], b.Group.Structure[:]))
	})
	var names []string
	for _, g := range groups[:min(len(groups), maxNamedBehind)] {
		if s := g.Group.Structure; s == catalog.ID {
			names = append(names, "the catalog")
		} else {
			names = append(names, s.String())
		}
	}
	if more := len(groups) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return fmt.Sprintf("%s, for up to %s", strings.Join(names, ", "), f.Pair.Lag(groups[0], f.Now).Round(time.Second))
}

// ownSite returns this node's data center if that is one of two sites of which one can be promoted, and otherwise "".
func (f *Facts) ownSite() string {
	if f.Pair.Nodes == nil {
		return ""
	}
	site := cmp.Or(f.Pair.Nodes[f.Self], placement.DataCenterKey(f.Config.DataCenter)) // Nodes lacks NonVoting nodes
	if site != f.Pair.Primary && site != f.Pair.Standby {
		return ""
	}
	return site
}

// dependsOnOtherSite reports whether this node is in one of two sites, and its site has no majority of a group's voters.
func (f *Facts) dependsOnOtherSite(g *api.GroupStatus) bool {
	own := f.ownSite()
	there := 0
	for _, node := range g.Voters {
		if site := f.Pair.Nodes[node]; site != "" && site != own {
			there++
		}
	}
	return own != "" && there > 0 && !majority.Is(len(g.Voters)-there, len(g.Voters))
}

// isPrimaryDown reports whether this node is in the standby site, and sees no voting node of the primary one.
func (f *Facts) isPrimaryDown() bool {
	own := f.ownSite()
	if own == "" || own == f.Pair.Primary {
		return false
	}
	return !slices.ContainsFunc(f.Peers, func(peer gossip.Node) bool { return f.Pair.Nodes[peer.ID] == f.Pair.Primary })
}
