package raftgroup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// explainer says of the replicas on a node why their groups are not as they
// should be, where no leader does: because there is none, or it has not said
// anything yet to a node that leaves.
type explainer struct {
	self    id.Node
	leaving bool
	held    bool // see Config.Held
	nodes   func() []api.Node
	links   api.Directory
	seen    map[id.Node]bool // the nodes that are up; nil: not asked yet
}

func (h *Host) explainer() explainer {
	held := h.env.Held != nil && h.env.Held()
	return explainer{self: h.env.Node, leaving: h.env.Leaving.Load(), held: held, nodes: h.env.LiveNodes, links: h.env.Directory}
}

// waits is what a replica's status says, or what is to be said for it.
func (e *explainer) waits(st *api.GroupStatus) string {
	switch {
	case isLeaderless(st):
		return e.leaderless(st)
	case st.Waits != "" || !e.leaving:
		return st.Waits
	case st.Deleted:
		return "the structure was deleted: this replica is about to go"
	case st.Role == api.RolePrepared:
		return "the catalog has not confirmed its creation yet"
	case st.IsLeader:
		return "this replica is the leader, and has not chosen a replacement yet"
	case follows(st):
		return fmt.Sprintf("the leader, on node %s, has not said yet what it waits for", st.LeaderNode)
	}
	return "no leader has said yet whether this replica is still wanted"
}

func follows(st *api.GroupStatus) bool {
	return st.Role == api.RoleFollower || st.Role == api.RoleCandidate || st.Role == api.RoleLearner
}

func isLeaderless(st *api.GroupStatus) bool {
	return follows(st) && st.Leader == 0 && !st.Deleted && len(st.Voters) > 0
}

// leaderless says who is missing for a leader, as far as gossip and this node's connections tell.
func (e *explainer) leaderless(st *api.GroupStatus) string {
	if e.seen == nil {
		e.seen = make(map[id.Node]bool)
		for _, n := range e.nodes() {
			e.seen[n.ID] = !e.links.Silent(n.ID)
		}
	}
	var missing, unheard []string
	for _, node := range st.Voters {
		switch {
		case !e.seen[node]:
			missing = append(missing, node.String())
		case node != e.self && !e.links.Hears(node):
			unheard = append(unheard, node.String())
		}
	}
	slices.Sort(missing)
	slices.Sort(unheard)
	voters := len(st.Voters)
	there, who := voters-len(missing), ""
	if len(missing) > 0 {
		who = " (down: " + strings.Join(missing, ", ") + ")"
	}
	if st.Joint {
		who += "; a membership change is in progress, which also needs a majority of the former voters"
	}
	need := majority.Of(voters)
	if there < need {
		return fmt.Sprintf("no leader: %d of %d voters are up, and %d needed%s", there, voters, need, who)
	}
	if e.leaving && st.Waits != "" {
		who += "; " + st.Waits // who was asked, and what came of it
	}
	if there -= len(unheard); there < need {
		return fmt.Sprintf("no leader: this node hears from %d of %d voters, and needs %d: it may be cut off from %s%s", there, voters, need, strings.Join(unheard, ", "), who)
	}
	if e.held {
		return "no leader: this node does not vote until it has heard from the other data center; copycat status says what to do" + who
	}
	return fmt.Sprintf("no leader, although %d of %d voters are up: an election is running, their replicas have stopped, or they cannot reach each other%s", there, voters, who)
}

// Unsettled says, for people, what a node that leaves waits for beside the
// replicas that Groups lists; "" is nothing.
func (h *Host) Unsettled() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []string
	say := func(n int, one, many string) {
		switch {
		case n == 1:
			out = append(out, "1 "+one)
		case n > 1:
			out = append(out, fmt.Sprintf("%d %s", n, many))
		}
	}
	removed, again := len(h.parked.byStructure), 0
	for _, l := range h.offline.phases {
		if l == offlineRemoving {
			removed++
		} else {
			again++
		}
	}
	say(removed, "replica is still being removed from the disk", "replicas are still being removed from the disk")
	say(again, "replica is about to start again", "replicas are about to start again")
	say(len(h.registry.creating), "replica is being made", "replicas are being made")
	return strings.Join(out, "; ")
}
