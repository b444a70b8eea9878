package health

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func connectRemedy(failure error) string {
	if errors.Is(failure, transport.ErrOlderVersion) {
		return transport.OlderVersionRemedy
	}
	return "check the firewall for CopyCatPort, and Hostname, TLS and ClusterKey on both nodes"
}

func (f *Facts) connectionConditions() (found []Condition) {
	reached := false
	var first error
	var leaders map[id.Node]bool
	running := slices.DeleteFunc(peers.ContactsAmong(f.Peers, f.Config.NonVoting), func(o gossip.Node) bool { return f.Probes[o.ID].silent() })
	for _, peer := range running {
		r := f.Probes[peer.ID]
		if reached = reached || r.Reached; r.Err == nil {
			continue
		}
		if leaders == nil {
			first, leaders = r.Err, f.leaderNodes()
		}
		found = append(found, Condition{
			Kind: condition.PeerUnreachable, Severity: criticalIf(leaders[peer.ID]), Peer: peer.ID.String(), Remedy: connectRemedy(r.Err),
			Cause: fmt.Errorf("%w: node %s is running, but connections to %s fail: %w", fault.ErrUnreachable, peer.ID, peer.Transport, r.Err),
		})
	}
	if reached || len(running) == 0 {
		return found
	}
	return append(found, Condition{
		Kind: condition.Isolated, Severity: condition.Critical, Remedy: connectRemedy(first),
		Cause: fmt.Errorf("%w: this node cannot connect to any of its %d running peers: %w", fault.ErrUnreachable, len(running), cmp.Or(first, errNoHandshake)),
	})
}

var errNoHandshake = errors.New("no handshake has completed yet")

// leaderNodes are the nodes that lead a group with a replica here.
func (f *Facts) leaderNodes() map[id.Node]bool {
	leaders := make(map[id.Node]bool)
	for _, g := range f.Groups {
		leaders[g.LeaderNode] = true
	}
	return leaders
}

func (f *Facts) voterConditions() []Condition {
	alive := make(map[id.Node]bool)
	for _, o := range f.Nodes {
		alive[o.ID] = o.Alive && !f.Probes[o.ID].silent()
	}
	found := downVoters(slices.Values(f.Groups), alive)
	for i, c := range found {
		var silent gossip.Node // zero if the voter is alive or unknown
		if at := slices.IndexFunc(f.Expected, func(o gossip.Node) bool { return !alive[o.ID] && o.ID.String() == c.Peer }); at >= 0 {
			silent = f.Expected[at]
		}
		if silent.Transport != "" { // the node may run all the same, in a network to which that address does not lead from here
			found[i].Cause = fmt.Errorf("%w; it does not answer at its advertised address %s", c.Cause, silent.Transport)
		}
		if slices.ContainsFunc(f.Succeeded, func(node id.Node) bool { return node.String() == c.Peer }) {
			found[i].Remedy = "a node with another data directory runs at that node's address; " + formerDirectoryRemedy(c.Peer)
		} else if f.hasNamesake(silent, alive) {
			found[i].Remedy = "a node with that name and another data directory runs at another address; " + formerDirectoryRemedy(c.Peer)
		} else if f.isRolledBack(c.Peer) {
			found[i].Remedy = upgradeAgainRemedy
		}
	}
	return found
}

// hasNamesake reports whether a node that can take the votes of former, which is down, runs under its name.
func (f *Facts) hasNamesake(former gossip.Node, alive map[id.Node]bool) bool {
	if former.Name == "" {
		return false
	}
	return slices.ContainsFunc(f.Expected, func(next gossip.Node) bool {
		sameName := next.Name == former.Name && placement.SameDataCenter(next.DataCenter, former.DataCenter)
		votesBeside := func(g *api.GroupStatus) bool {
			voters := slices.Collect(maps.Values(g.Voters))
			return slices.Contains(voters, former.ID) && slices.Contains(voters, next.ID)
		}
		isAvailable := alive[next.ID] && peers.MayVote(next)
		return sameName && isAvailable && !slices.ContainsFunc(f.Groups, votesBeside)
	})
}

func formerDirectoryRemedy(node string) string {
	return "check that each node has its volume mounted; if the former directory is permanently gone, end the wait with copycat remove-node -node " + node + " DIR" + condition.WhereDir
}

// downVoters returns one condition for each node with missing voters, however many groups that affects.
func downVoters(groups iter.Seq[*api.GroupStatus], alive map[id.Node]bool) (found []Condition) {
	type impact struct{ groups, atRisk int }
	impacts := make(map[id.Node]impact)
	var down []id.Node
	for g := range groups {
		if g.Deleted || g.Failed || g.Role == api.RolePrepared {
			continue
		}
		down = down[:0]
		for r, node := range g.Voters {
			if _, missing := g.Missing[r]; missing || !alive[node] {
				down = append(down, node)
			}
		}
		for _, node := range down {
			i := impacts[node]
			i.groups++
			if len(g.Voters)-len(down) <= majority.Of(len(g.Voters)) {
				i.atRisk++
			}
			impacts[node] = i
		}
	}
	for node, i := range impacts {
		state := "is down"
		if alive[node] {
			state = "is running, but does not answer the leader"
		}
		found = append(found, Condition{
			Kind: condition.VoterDown, Severity: criticalIf(i.atRisk > 0), Peer: node.String(),
			Cause: fmt.Errorf("%w: node %s %s; it votes in %s here, of which %d cannot lose another voter",
				fault.ErrUnderReplicated, node, state, english.Plural(i.groups, "group", ""), i.atRisk),
			Remedy: "start or reconnect that node, or read its status if it runs; if it is permanently gone, see copycat remove-node -h, but first add a node unless a spare one runs",
		})
	}
	return found
}

// DelayedTakeOver explains to a successor's wait why the votes of its predecessor do not move at once.
func DelayedTakeOver(predecessor id.Node, replaceAfter time.Duration, isNamed bool) Condition {
	why := "it has no NodeName"
	if isNamed {
		why = "another node has changed its data directory too"
	}
	return Condition{
		Kind: condition.VoterDown, Severity: condition.Critical, Peer: predecessor.String(),
		Cause: fmt.Errorf("%w: this node runs in place of node %s, and takes over only after ReplaceAfter (%v), because %s",
			fault.ErrUnderReplicated, predecessor, replaceAfter, why),
		Remedy: formerDirectoryRemedy(predecessor.String()),
	}
}
