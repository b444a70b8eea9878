package statustext

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/text/reason"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// printStatus prints everything that a node knows, for -verbose.
func printStatus(out *display.Printer, s nodestatus.Status) {
	addresses := s.Address + ", gossip " + s.Gossip
	if s.DialsOut && s.Address == "" {
		addresses = dialsOut
	}
	out.Line("node     %s (start %d)\ncluster  %s\nplace    %s / %s\naddress  %s", s.NodeID, s.Incarnation, s.ClusterID, display.Printable(s.DataCenter), display.Printable(s.Rack), addresses)
	if s.Name != "" {
		out.Line("name     %s", display.Printable(s.Name))
	}
	if s.Storage != "" {
		out.Line("storage  %s", display.Printable(s.Storage))
	}
	if s.WrongCluster != "" {
		out.Line("peers    %s", display.Printable(s.WrongCluster))
	}
	if s.Archive != nil {
		out.Line("archive  %.0fs behind, written by %s", s.Archive.Lag, cmp.Or(display.Printable(s.Archive.Archiver), "no node"))
	}
	if s.Leaving {
		out.Line("leaving  %s still here", english.Plural(len(s.Structures), "replica is", "replicas are"))
		if s.LeaveWaits != "" {
			out.Line("leaving  %s", display.Printable(s.LeaveWaits))
		}
	}
	out.Line("")
	out.Row("DATA CENTER", "NODE", "RACK", "ALIVE", "LEVEL", "ADDRESS")
	nodes := slices.Clone(s.Nodes)
	slices.SortStableFunc(nodes, func(a, b nodestatus.Node) int {
		return cmp.Or(cmp.Compare(a.DataCenter, b.DataCenter), cmp.Compare(a.NodeID, b.NodeID))
	})
	for _, n := range nodes {
		if n.DialsOut && n.Address == "" {
			n.Address = dialsOut
		}
		out.Row(n.DataCenter, n.NodeID, n.Rack, yes(n.Alive), display.Number(n.Level), n.Address+quotedName(n)+remark(n))
	}
	printPlaces(out, s)
	if len(s.SetAside)+len(s.Superseded) > 0 {
		out.Line("\nunused replicas; copycat purge removes them")
	}
	for _, k := range s.SetAside {
		out.Line("  quarantined  %s replica %d: %s", cmp.Or(display.GroupName(k.ID), display.UnknownName), k.Replica, display.Printable(k.Why))
	}
	for _, k := range s.Superseded {
		out.Line("  superseded   %s@%s", cmp.Or(display.GroupName(k.ID), display.UnknownName), k.Incarnation)
	}
	alive, hosts := 0, map[string]string{}
	for _, n := range s.Nodes {
		hosts[n.NodeID] = clusterstatus.NodeLabel(n.Name, n.Address, "") // the data center stands beside it
		if n.Alive {
			alive++
		}
	}
	other := otherSite(s)
	for _, g := range shardsUnderStores(s.Structures) {
		g.LeaderName, g.Members = cmp.Or(g.LeaderName, hosts[g.Leader]), slices.Clone(g.Members)
		for i, m := range g.Members {
			g.Members[i].NodeName = cmp.Or(m.NodeName, hosts[m.NodeID])
		}
		g.NeedsSite, g.SiteWaits = neededSite(g, other), isSiteWaiting(s)
		printStructure(out, g, alive)
	}
}

// shardsUnderStores puts each store's groups together, the store first.
func shardsUnderStores(structures []nodestatus.Structure) []nodestatus.Structure {
	position := make(map[string]int)
	for i, g := range structures {
		position[cmp.Or(g.Parent, g.ID)] = i
	}
	return slices.SortedStableFunc(slices.Values(structures), func(a, b nodestatus.Structure) int {
		return cmp.Or(position[cmp.Or(a.Parent, a.ID)]-position[cmp.Or(b.Parent, b.ID)], cmp.Compare(a.Parent, b.Parent), clusterstatus.CompareShards(a.Name, b.Name))
	})
}

// remark says what else is to be known of a node.
func remark(n nodestatus.Node) string {
	switch {
	case n.Leaving && n.Alive:
		return "  leaves"
	case n.Leaving:
		return "  has left"
	case !n.Alive && !n.Since.IsZero():
		return "  not seen since " + display.Timestamp(n.Since)
	case n.Silent:
		return "  does not answer"
	case n.Drained:
		return "  drained"
	case n.NonVoting:
		return "  non-voting"
	}
	return ""
}

// place sums up the replicas in one data center.
type place struct {
	voters, learners, leaders, dead int
	known                           int    // of them, those whose lag is known here
	behind                          int    // of those, the ones with a lag
	worst                           uint64 // lag
}

// printPlaces sums up, for each data center, the replicas of the structures that
// have one on this node. Who leads a structure knows how far its others are behind.
func printPlaces(out *display.Printer, s nodestatus.Status) {
	sums, led, unled, idle := make(map[string]*place), 0, 0, 0
	for _, n := range s.Nodes {
		sums[n.DataCenter] = &place{}
	}
	for _, g := range s.Structures {
		switch {
		case g.Leader == s.NodeID:
			led++
		case !runs(g):
			idle++
		case g.Leader == "":
			unled++
		}
		for _, m := range g.Members {
			p := sums[m.DataCenter]
			if p == nil {
				p = &place{}
				sums[m.DataCenter] = p
			}
			p.add(m)
		}
	}
	out.Line("\n%s a replica here. This node leads %d: it knows the lag only of those.", english.Plural(len(s.Structures), "structure has", "structures have"), led)
	if unled > 0 {
		out.Line("%d of them have NO LEADER: changes to them wait.", unled)
	}
	if idle > 0 {
		out.Line("%d of the replicas here DO NOT RUN: they have stopped, or wait for a snapshot.", idle)
	}
	out.Row("DATA CENTER", "VOTERS", "LEARNERS", "LEADERS", "ON DEAD NODES", "BEHIND", "WORST LAG")
	for _, dc := range slices.Sorted(maps.Keys(sums)) {
		p, behind, worst := sums[dc], "-", "-"
		if p.known > 0 {
			behind, worst = strconv.Itoa(p.behind), strconv.FormatUint(p.worst, 10)
		}
		out.Row(display.Known(dc), p.voters, p.learners, p.leaders, p.dead, behind, worst)
	}
}

func (p *place) add(m nodestatus.Member) {
	if m.Voter {
		p.voters++
	} else {
		p.learners++
	}
	if m.Leader {
		p.leaders++
	}
	if !m.Alive {
		p.dead++
	}
	if m.Lag != nil {
		p.known++
		p.worst = max(p.worst, *m.Lag)
		if *m.Lag > 0 {
			p.behind++
		}
	}
}

// CountVoters counts the voters of a structure, and those whose nodes are not there.
func CountVoters(g nodestatus.Structure) (voters, dead int) {
	for _, m := range g.Members {
		if m.Voter {
			voters++
			if !m.Alive {
				dead++
			}
		}
	}
	return voters, dead
}

// runs reports whether the replica on this node takes part in its group. Else it knows of no leader, whether or not there is one.
func runs(g nodestatus.Structure) bool {
	return g.Role != string(api.RoleStopped) && g.Role != string(api.RoleAwaitingSnapshot)
}

func isSiteWaiting(s nodestatus.Status) bool {
	return slices.ContainsFunc(s.Conditions, func(c condition.Condition) bool { return c.Advises(reason.Resume) })
}

// unled says how bad it is that a structure has no leader, and what to do.
func unled(g nodestatus.Structure) string {
	voters, dead := CountVoters(g)
	switch {
	case !runs(g):
		return "this replica does not run, and knows no leader: copycat status on the other nodes says whether there is one"
	case g.SiteWaits:
		return "no leader, because this node waits for the other data center: " + condition.ResumeRemedy
	case dead > 0 && !majority.Is(voters-dead, voters) && g.NeedsSite != "":
		return fmt.Sprintf("no leader, so changes wait: start or reconnect the nodes in %s. If that site is lost, take over here: copycat promote -h", display.Printable(g.NeedsSite))
	case dead > 0 && !majority.Is(voters-dead, voters):
		return "no leader, so changes wait: start the nodes that are DEAD here. If they run, the log here says why they are not reached. If their disks are permanently lost: copycat recover -h"
	case g.QuorumLost:
		return "no leader for several seconds, so changes wait: look at copycat status on the other nodes"
	}
	return "no leader at present: one is being elected"
}

// everyNodeVotes reports whether g is the catalog, and waits only for more nodes than the cluster needs.
func everyNodeVotes(g nodestatus.Structure, alive int) bool {
	voters, dead := CountVoters(g)
	complete := voters >= 3 && voters == alive && dead == 0
	return g.Catalog && complete && reason.LacksNodes(g.Waits)
}

// printStructure prints what is known of a structure. alive is how many nodes are.
func printStructure(out *display.Printer, g nodestatus.Structure, alive int) {
	out.Line("\n%s@%s%s  %s, replica %d, term %d", display.GroupName(g.ID), g.Incarnation, display.Named(g.Name), g.Role, g.Replica, g.Term)
	if g.Leader == "" {
		out.Line("  %s", unled(g))
	} else {
		out.Line("  leader %s in %s", g.Leader+display.Named(g.LeaderName), display.Known(g.LeaderDataCenter))
	}
	if g.Joint {
		out.Line("  the voters are changing: a majority of those before the change is needed too")
	}
	if g.Deleted {
		out.Line("  deleted: this replica is about to be removed")
	}
	lag := "unknown" // without a leader, the commit index here may be far behind
	if g.Leader != "" {
		lag = strconv.FormatUint(g.Lag, 10)
	}
	out.Line("  commit %d, applied %d (lag %s), changes %d, snapshot of %d, sessions %d", g.Commit, g.Applied, lag, g.Commits, g.Snapshot, g.Sessions)
	if g.Backlog > 0 {
		out.Line("  backlog of the slowest subscriber here: %d changes", g.Backlog)
	}
	if g.ReadDelay > 0 {
		out.Line("  read delay %s", g.ReadDelay)
	}
	if len(g.VoterDataCenters) > 0 {
		out.Line("  voters prefer %s", display.Printable(strings.Join(g.VoterDataCenters, ", ")))
	}
	if len(g.OldKeys) > 0 {
		out.Line("  encrypted with key %d; old keys %v are still needed on nodes %v", g.Key, g.OldKeys, g.OldKeysOn)
	} else if g.Key != 0 {
		out.Line("  encrypted with key %d", g.Key)
	}
	if g.Waits != "" {
		fine := ""
		if everyNodeVotes(g, alive) {
			fine = " (this is fine: every node votes)"
		}
		out.Line("  waits: %s%s", display.Printable(g.Waits), fine)
	}
	if g.LastError != "" {
		out.Line("  last error: %s", display.Printable(g.LastError))
	}
	for _, m := range slices.SortedStableFunc(slices.Values(g.Members), func(a, b nodestatus.Member) int { return cmp.Compare(a.DataCenter, b.DataCenter) }) {
		kind := display.MemberKind(m.Voter)
		if m.Leader {
			kind += ", leads"
		}
		cells := []any{"  " + display.Known(m.DataCenter), fmt.Sprint("replica ", m.Replica), m.NodeID + display.Named(m.NodeName), kind, "lag " + display.Number(m.Lag)}
		if h := health(g, m); h != "" {
			cells = append(cells, h)
		}
		out.Row(cells...)
	}
}

// health says whether a member is there, and if not, what comes of it. Only the
// leader knows the latter: elsewhere it says where to look.
func health(g nodestatus.Structure, m nodestatus.Member) string {
	text := ""
	isAliveInGossip := m.Missing > 0 && m.ReplacedIn == 0 && !m.Lost // the leader has started no countdown
	switch {
	case !m.Alive && isAliveInGossip: // the node has not answered this command
		return fmt.Sprintf("silent for %s: its replacement waits until gossip has declared the node down", seconds(m.Missing))
	case !m.Alive && m.Missing == 0 && g.Leader == "":
		return "DEAD; it cannot be replaced without a leader"
	case !m.Alive && m.Missing == 0 && g.Role != "leader":
		return "DEAD; the leader's status says when it is replaced"
	case !m.Alive:
		text = "DEAD"
	case m.Missing > 0:
		text = fmt.Sprintf("silent for %s", seconds(m.Missing))
	}
	switch {
	case m.Lost:
		text += ", lost"
	case m.ReplacedIn > 0 && m.Fate != "":
		text += ", declared lost in " + seconds(m.ReplacedIn)
	case m.ReplacedIn > 0 && m.Voter:
		text += ", replaced in " + seconds(m.ReplacedIn)
	case m.ReplacedIn > 0:
		text += ", removed in " + seconds(m.ReplacedIn)
	}
	if m.Fate != "" {
		text += ": " + m.Fate
	}
	return text
}

// seconds rounds up: what is left is not over.
func seconds(s float64) string { return fmt.Sprintf("%.0f s", math.Ceil(s)) }

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "NO"
}

// quotedName is a node's name as it follows the address, or empty.
func quotedName(n nodestatus.Node) string {
	if n.Name == "" {
		return ""
	}
	return fmt.Sprintf("  %q", n.Name)
}
