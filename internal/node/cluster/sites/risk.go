package sites

import (
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// downAfter is how long a node is down before its votes stop counting. A restart takes less.
	downAfter = 30 * time.Second
	// maxNamed bounds the structures that a Risk names for one data center.
	maxNamed = 5
)

// Risk lists the groups that the loss of a data center would stop, and that need not be so.
type Risk struct {
	Stops map[string][]id.Structure // by data center
	// Avoidable says that the live nodes allow a safer placement of one of them, so that its voters should be moving.
	Avoidable bool
}

// String names each data center with its first structures.
func (r Risk) String() string {
	var parts []string
	for _, site := range slices.Sorted(maps.Keys(r.Stops)) {
		var names []string
		structures := r.Stops[site]
		if slices.Contains(structures, catalog.ID) {
			names = append(names, "the catalog")
		}
		for _, s := range structures {
			if s != catalog.ID && len(names) < maxNamed {
				names = append(names, s.String())
			}
		}
		if more := len(structures) - len(names); more > 0 {
			names = append(names, fmt.Sprintf("%d more", more))
		}
		parts = append(parts, fmt.Sprintf("the loss of data center %q would stop %s", site, strings.Join(names, ", ")))
	}
	return strings.Join(parts, "; ")
}

// Topology is what a node knows of the cluster at one moment.
type Topology struct {
	Now        time.Time
	Nodes      []gossip.Node    // also those that are down
	Voters     []placement.Node // the live nodes that may take a voter
	Preference peers.Preference
}

// outlook is the best that groups with some options can do.
type outlook struct {
	live  placement.Exposure // on the live nodes
	whole placement.Exposure // if the others returned, and a preferred data center had enough nodes
}

// Assess finds the Risk of groups. Those that cannot survive a data center's loss by design are no risk: groups that want one
// voter or are confined by their options, and those of a cluster with too few data centers.
func (t Topology) Assess(groups iter.Seq[*api.GroupStatus]) (risk Risk) {
	up, whole, alive := t.split()
	if len(sitesOf(whole)) < 2 {
		return risk
	}
	type verdict struct {
		sites     []string
		avoidable bool
	}
	outlooks, verdicts := make(map[string]outlook), make(map[string]verdict)
	judge := func(g *api.GroupStatus, opt placement.Options) verdict {
		s := g.Group.Structure
		voters := slices.Collect(maps.Values(g.Voters))
		if outgoing := slices.Collect(maps.Values(g.Outgoing)); len(outgoing) > 0 && opt.Exposure(outgoing, up) > opt.Exposure(voters, up) {
			voters = outgoing // a joint configuration needs both majorities
		}
		exposure := opt.Exposure(voters, up)
		unknown := func(n id.Node) bool { _, known := alive[n]; return !known }
		if exposure == placement.NotExposed || slices.ContainsFunc(voters, unknown) || len(voters) < peers.FirstVoters && !t.canGrow(opt) {
			return verdict{}
		}
		if opt.Voters = max(opt.Voters, len(voters)); s == catalog.ID {
			opt.Voters = peers.FirstVoters // it has more only where that is as safe
		}
		key := fmt.Sprint(opt)
		best, ok := outlooks[key]
		if !ok {
			best = outlook{opt.BestExposure(s, t.Voters), min(opt.BestExposure(s, whole), promised(opt, whole))}
			outlooks[key] = best
		}
		if exposure <= min(best.live, best.whole) {
			return verdict{}
		}
		// Voters move only while all are alive, and a drained one only if another node can take its place.
		movable := !slices.ContainsFunc(voters, func(n id.Node) bool { return !alive[n] }) && t.allowed(opt) >= len(voters)
		return verdict{placement.Indispensable(voters, up), best.live < exposure && movable}
	}
	var key []byte
	for g := range groups {
		if g.Deleted || g.QuorumLost {
			continue
		}
		s := g.Group.Structure
		opt := t.Preference.Placement(s, g.Options)
		key = appendLayout(key[:0], g, opt)
		v, known := verdicts[string(key)]
		if !known {
			v = judge(g, opt)
			verdicts[string(key)] = v
		}
		risk.Avoidable = risk.Avoidable || v.avoidable
		for _, site := range v.sites {
			if risk.Stops == nil {
				risk.Stops = make(map[string][]id.Structure)
			}
			risk.Stops[site] = append(risk.Stops[site], s)
		}
	}
	return risk
}

// appendLayout appends everything that a group's risk depends on. Most groups share their layout with many others.
func appendLayout(key []byte, g *api.GroupStatus, opt placement.Options) []byte {
	key = strconv.AppendBool(key, g.Group.Structure == catalog.ID)
	for _, n := range [...]int{opt.Voters, opt.DataCenters, opt.LearnersPerDataCenter, len(g.Voters), len(g.Outgoing)} {
		key = binary.AppendVarint(key, int64(n))
	}
	for _, members := range [...]map[id.Replica]id.Node{g.Voters, g.Outgoing} {
		nodes := make([]id.Node, 0, 9) // on the stack
		for _, n := range members {
			nodes = append(nodes, n)
		}
		slices.SortFunc(nodes, id.Node.Compare)
		for _, n := range nodes {
			key = append(key, n[:]...)
		}
	}
	for _, pin := range opt.PinnedDataCenters {
		key = strconv.AppendQuote(key, pin)
	}
	key = append(strconv.AppendQuote(key, opt.PreferredDataCenter), ';')
	for _, listed := range opt.VoterDataCenters {
		key = strconv.AppendQuote(key, listed)
	}
	return key
}

// canGrow reports whether a group wants three voters or more, and has the nodes for three.
func (t Topology) canGrow(opt placement.Options) bool {
	return min(opt.Voters, t.allowed(opt)) >= peers.FirstVoters
}

// allowed counts the live nodes that may take a voter under some options.
func (t Topology) allowed(opt placement.Options) (allowed int) {
	for _, n := range t.Voters {
		if opt.Allows(n.DataCenter) {
			allowed++
		}
	}
	return allowed
}

// split returns the nodes whose votes count, those that could hold voters if they all ran undrained, and which are alive.
func (t Topology) split() (up, whole []placement.Node, alive map[id.Node]bool) {
	alive = make(map[id.Node]bool, len(t.Nodes))
	for _, o := range t.Nodes {
		n := placement.Node{ID: o.ID, DataCenter: o.DataCenter}
		if alive[o.ID] = o.Alive; o.Alive || t.Now.Sub(o.Since) < downAfter {
			up = append(up, n)
		}
		if !o.Left && !o.NonVoting {
			whole = append(whole, n)
		}
	}
	return up, whole, alive
}

// promised is the exposure that a preference stands for: of two data centers, only the preferred one is needed.
func promised(opt placement.Options, nodes []placement.Node) placement.Exposure {
	allowed := slices.DeleteFunc(sitesOf(nodes), func(site string) bool { return !opt.Allows(site) })
	if opt.PreferredDataCenter != "" && len(allowed) == 2 && slices.Contains(allowed, placement.DataCenterKey(opt.PreferredDataCenter)) {
		return placement.ExposedToPreferred
	}
	return placement.Exposed
}

// sitesOf returns the sorted keys of the nodes' data centers.
func sitesOf(nodes []placement.Node) (keys []string) {
	for _, n := range nodes {
		keys = append(keys, placement.DataCenterKey(n.DataCenter))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
