package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Node is a node that may hold replicas, unless it leaves. A data center is spelled alike on all its nodes.
// NonVoting ones are treated like those outside the pinned data centers.
type Node = api.Node

// View is what a leader knows when it looks where its group's replicas are: the
// membership from the log, the nodes from gossip, and how its followers do from raft.
type View struct {
	Structure         id.Structure
	Self              id.Replica
	Conf              *raftpb.ConfState
	Members           map[id.Replica]id.Node
	Options           grouplog.Options
	Nodes             []Node              // by gossip's word; the order is that of their IDs
	Sites             map[id.Node]string  // of the voting nodes, also those that are down; nil unless the group should have a copy in two sites
	Avoided           map[id.Node]bool    // asked to hold a replica, and did not get one
	Retried           map[id.Node]bool    // if avoided, the leader asks them again even while the group is quiesced
	GivenUp           map[id.Node]int     // asked again and again, avoided now or not: how often they were; others have 0
	Failures          map[id.Node]int     // how often in a row nodes have refused a replica, or not answered
	Refusals          map[id.Node]string  // what nodes that were asked to hold a replica said last
	Stopped           map[id.Replica]bool // their node says that they have stopped, or they hang
	Absent            map[id.Replica]bool // their node says that it does not have them
	Lost              map[id.Replica]bool // gone for good, as far as anybody can tell
	Removed           map[id.Replica]bool // an operator has removed their node: once lost, they count as having left
	Active            map[id.Replica]bool // heard of lately, this one included: raft forgets once in an election time-out
	Silent            map[id.Replica]bool // not heard of for a while
	Unreachable       map[id.Replica]bool // voters not heard of for as long as a dead one is given
	Behind            map[id.Replica]bool // voters that lack something committed, and have not come a step further for a while
	Stuck             map[id.Replica]bool // learners of which no voter is made for now: on live nodes, and not heard of for as long as a dead voter is given, or not a step further for long
	Unserved          map[id.Replica]bool // stuck learners for which the leader has neither the log nor a snapshot; nobody may be there to make one
	UnseenLong        map[id.Replica]bool // learners whose nodes gossip does not see, whoever else hears of them, once there have been such for as long
	CaughtUp          map[id.Replica]bool // active, and the log is there but for the last entries
	Complete          map[id.Replica]bool // has every committed entry; only set with Presence
	InUse             map[id.Node]bool    // somebody subscribes there
	Internal          bool                // no user asked for this number of voters: the catalog
	MayMove           bool                // a better membership has been possible for long enough
	MayRespread       bool                // the same for a move that guards against the loss of a data center, which waits less
	Unneeded          map[id.Replica]bool // learners that nobody has needed for long enough
	Misplaced         map[id.Replica]bool // the same, for long enough where the options do not allow one
	LeadElsewhereLong bool                // the lead could have been where the options wish for it for long enough
	NoSpareLong       bool                // there has been nobody for a leaving voter's place for long enough
	HasWritten        map[id.Replica]bool // since a Decision named it as Sole
	Degraded          []id.Node           // their links work badly: they get the lead only if the leader must go and nobody else can take it
	Move              Move                // requested for balancing; zero: none

	// Presence is nil unless some node shuts down. ShutdownWaits says that one waits for votes to move.
	Presence      func(id.Node) api.Presence
	ShutdownWaits bool
	// Insists reports whether a node's shutdown has waited so long that a rescue may take its last resort.
	Insists func(id.Node) bool
	// WriteWaits estimates how long writers would wait with each other voter as the leader. It is called only to choose
	// a successor. It may be nil, and may leave voters out.
	WriteWaits func() map[id.Replica]time.Duration
	// DownVoters lists the voting nodes of some data centers that are down, and are expected to return. It may be nil.
	DownVoters func(in func(dataCenter string) bool) []id.Node
	// NewDisk returns the live node that runs in the place of one that is down. It may be nil.
	NewDisk func(down id.Node) (_ id.Node, found bool)
	// IsSteady reports whether a node has been up for long enough that the list may move a vote to its data center.
	// It and VotingDataCenters are called only if the options have a list.
	IsSteady func(id.Node) bool
	// VotingDataCenters names the data centers that have voting nodes, including those that are down.
	VotingDataCenters func() []string

	Voters []id.Replica // derived by Decide, like what follows
	good   []id.Replica // voters that stay
	bad    []id.Replica // voters to be replaced, the worst first, and of those that are as bad the leader last
	where  map[id.Node]Node
	usable []placement.Node // may hold a replica
	rank   map[id.Node]int  // of those that may hold one by the structure's options
	listed map[id.Node]int  // see placement.Options.Listed
	plan   placement.Plan
	target int  // voters to grow to for now
	capped bool // Options.Voters was lowered: see capVoters

	newDisks []id.Node // see findNewDisks
}

// Decision is what the leader does next: any number of nodes are asked to get
// a replica, and at most one change of leadership or membership is made.
type Decision struct {
	Place         []id.Node
	Transfer      id.Replica
	Change        []*raftpb.ConfChangeSingle
	Why           string       // of transfer or change, for the log
	Waits         string       // why the membership is not as wished, for people; empty: it is
	Grows         bool         // there are nodes for more voters
	Pending       bool         // what is here is on its way to what is wished: only time is missing
	Better        bool         // a move would give a better spread, or fewer voters are desired
	LeadElsewhere bool         // the lead could be where the options wish for it, and is not
	Awaited       []string     // listed data centers to which a vote could move
	Surplus       []id.Replica // learners that nobody needs
	NoSpare       bool         // nobody can take a leaving voter's place, and few would be left
	Sole          id.Replica   // it is to be the only voter, when it has shown that it writes
	Rescues       bool         // a shutdown waits for Place and Change
	Moving        bool         // View.Move is in progress
	StayJoint     bool         // Change replaces the leader, so Raft must not leave the joint configuration by itself
}

// Settled reports whether nothing is to be done, neither now nor when time has passed.
func (d *Decision) Settled() bool {
	return !d.Pending && len(d.Place) == 0 && d.Transfer == 0 && len(d.Change) == 0 && !d.Better && len(d.Surplus) == 0
}

// FewVoters is the least number that can lose one.
const FewVoters = 3

// wishedVoters is the number of voters that the options wish for: odd.
func wishedVoters(o grouplog.Options) int { return max(int(o.Voters)-1+int(o.Voters)%2, 1) }

// Decide compares where the replicas are with what the options wish for. What it changes
// keeps these rules:
//
//   - one change at a time: nothing while a joint change is under way;
//   - the majority of the new voters is active and writes, and they can lose as
//     many as the old ones could, unless a node leaves in order or an operator
//     wished for fewer; below three voters only when it has been clear for a
//     while that nobody can take the leaving one's place, also no node that is merely down;
//   - while a node shuts down, no change takes a vote to spare from the nodes that stay;
//   - the number of voters never falls because nodes died, and is odd if it was;
//   - who becomes a voter is a learner that has caught up, and who becomes the only one has just written.
func (v *View) Decide() Decision {
	var d Decision
	if grouplog.IsJoint(v.Conf) {
		d.Waits, d.Pending = "a membership change is under way", true
		if v.Lost[v.Self] { // its disk hangs: the others may have ended the change, and it would never know
			v.derive()
			v.handOverLead(&d)
		}
		return d
	}
	v.derive()
	if v.rescue(&d) {
		return d
	}
	_ = v.handOverLead(&d) || v.lowerAsWished(&d) || v.replace(&d) || v.grow(&d) || v.improveSpread(&d) || v.followList(&d)
	v.leadAsWished(&d)
	v.addLearners(&d)
	v.copyToNewDisks(&d)
	v.move(&d)
	v.removeLearners(&d)
	if d.Waits == "" && !d.Better {
		d.Waits = v.unmetWish() // not before: it keeps no learner
	}
	d.Pending = d.Pending || v.hasAvoided()
	return d
}

// hasAvoided reports whether a node is left alone for a while: what is best without
// it need not be when it is asked again, and nothing but time brings that up. A Retried node does not count.
func (v *View) hasAvoided() bool {
	return slices.ContainsFunc(v.Nodes, func(n Node) bool { return v.Avoided[n.ID] && !v.Retried[n.ID] && !n.Leaving })
}

// derive finds out who may hold a voter, and which voters are to be replaced.
func (v *View) derive() {
	v.usable, v.Voters, v.good, v.bad = nil, nil, nil, nil // of an earlier decision
	v.where = make(map[id.Node]Node, len(v.Nodes))
	for _, n := range v.Nodes {
		v.where[n.ID] = n
		if !n.Leaving && !n.NonVoting && !v.Avoided[n.ID] {
			v.usable = append(v.usable, placement.Node{ID: n.ID, DataCenter: n.DataCenter, Rack: n.Rack, Capacity: n.Capacity, Newcomer: n.Newcomer})
		}
	}
	v.newDisks = v.findNewDisks()
	v.capVoters()
	var order []id.Node
	nodes, opt := v.keepListInOutage(v.usable, v.Options.Placement())
	v.plan, order = placement.Rank(v.Structure, nodes, opt)
	v.listed = opt.Listed(nodes)
	v.rank = make(map[id.Node]int, len(order))
	for i, n := range order {
		v.rank[n] = i
	}
	for _, r := range v.Conf.GetVoters() {
		v.Voters = append(v.Voters, id.Replica(r))
	}
	slices.Sort(v.Voters)
	v.target = v.growthTarget(order)
	planned := v.usable
	// Moves go towards the plan, and would wait for ever for a node on which no voter is to be had.
	inVain := func(n placement.Node) bool { return v.takesNone(n.ID) && !slices.Contains(v.nodesOf(v.Voters), n.ID) }
	if len(v.Stuck)+len(v.Stopped) > 0 && slices.ContainsFunc(v.usable, inVain) {
		planned = slices.DeleteFunc(slices.Clone(v.usable), inVain)
		v.plan = v.choose(planned, v.Options.Placement())
	}
	// With fewer nodes than wished voters the plan has them all, which does not say where the voters that there can be belong.
	if n := max(len(v.Voters), placement.VoterTarget(len(v.plan.Voters), v.target)); n < len(v.plan.Voters) {
		fewer := v.Options.Placement()
		fewer.Voters = n
		v.plan = v.choose(planned, fewer)
	}
	for _, r := range v.Voters {
		if v.urgency(r) == voterStays {
			v.good = append(v.good, r)
		} else {
			v.bad = append(v.bad, r)
		}
	}
	// Of two that are as bad the leader comes last: it cannot be replaced before
	// another one can lead. Where it is the worst, one less bad leads first.
	slices.SortStableFunc(v.bad, func(a, b id.Replica) int {
		return cmp.Or(cmp.Compare(v.urgency(b), v.urgency(a)), cmp.Compare(score(a == v.Self), score(b == v.Self)))
	})
}

// choose returns the plan for some of the usable nodes.
func (v *View) choose(nodes []placement.Node, opt placement.Options) placement.Plan {
	nodes, opt = v.keepListInOutage(nodes, opt)
	return placement.Choose(v.Structure, nodes, opt)
}

// growthTarget limits growth beyond three voters while some of the allowed nodes are newcomers, because
// voters that die still count. The established nodes keep a majority, and the catalog counts only them.
func (v *View) growthTarget(allowed []id.Node) int {
	wished, established := wishedVoters(v.Options), 0
	for _, n := range allowed {
		if !v.where[n].Newcomer {
			established++
		}
	}
	limit := 2*established - 1
	switch {
	case established == len(allowed):
		return wished
	case v.Internal:
		limit = established
	}
	return placement.VoterTarget(max(limit, FewVoters), wished)
}

// isPreferred reports whether a node is in the data center where the options want the leader.
func (v *View) isPreferred(n id.Node) bool {
	return placement.SameDataCenter(v.where[n].DataCenter, v.Options.PreferredDataCenter)
}

// urgency says how urgently a voter is to be replaced.
type urgency int

// From a voter that stays to the one that is replaced first.
const (
	voterStays      urgency = iota
	voterNotAllowed         // the options were changed: it is not to be there
	voterLeaves             // with its node, in order
	voterLost
)

// urgency tells that of a voter.
func (v *View) urgency(r id.Replica) urgency {
	n, live := v.where[v.Members[r]]
	_, allowed := v.rank[n.ID]
	switch {
	case v.Lost[r]:
		return voterLost
	case live && n.Leaving:
		return voterLeaves
	case live && !allowed && !v.Avoided[n.ID]:
		return voterNotAllowed
	}
	return voterStays
}

// learnerOn returns the learner on a node, the newest if there are several.
func (v *View) learnerOn(node id.Node) (found id.Replica) {
	for _, l := range v.Conf.GetLearners() {
		if r := id.Replica(l); v.Members[r] == node && !v.Lost[r] {
			found = max(found, r)
		}
	}
	return found
}

// readiness ranks what is on a node: a learner that has caught up is better
// than one that has not, which is better than none.
func (v *View) readiness(node id.Node) int {
	switch l := v.learnerOn(node); {
	case l == 0:
		return 0
	case !v.CaughtUp[l]:
		return 1
	}
	return 2
}

func (v *View) nodesOf(replicas []id.Replica) []id.Node {
	out := make([]id.Node, 0, len(replicas))
	for _, r := range replicas {
		out = append(out, v.Members[r])
	}
	return out
}

// counts reports whether a replica would help to commit. One whose disk hangs is heard of all the same.
func (v *View) counts(r id.Replica) bool { return v.Active[r] && !v.Lost[r] && !v.Behind[r] }

// isSafe reports whether a majority of the new voters counts, and, unless
// fewer are meant to be, they can lose as many as the old ones could.
func (v *View) isSafe(next []id.Replica, fewer bool) bool {
	slack := func(voters []id.Replica) int {
		n := 0
		for _, r := range voters {
			if v.counts(r) {
				n++
			}
		}
		return n - majority.Of(len(voters))
	}
	if !v.keepsStaying(next, fewer) {
		return false
	}
	margin := slack(next)
	return margin >= 0 && (fewer || margin >= slack(v.Voters))
}

// waitsForWrite has a change to a single voter wait until that has written something.
func (v *View) waitsForWrite(d *Decision, why string, next []id.Replica) bool {
	if len(next) != 1 {
		return false
	}
	if d.Sole = next[0]; v.HasWritten[d.Sole] {
		return false
	}
	d.Waits, d.Pending = fmt.Sprintf("%s; waiting for replica %d to write", why, d.Sole), true
	return true
}

// replace has a voter that is gone, or has to go, replaced by a new one.
func (v *View) replace(d *Decision) bool {
	if len(v.bad) == 0 {
		return false
	}
	old := v.bad[0]
	what := v.whyReplace(old)
	node, ok := v.pick(v.nodesOf(v.good))
	if !ok {
		node, rests := v.avoidedNode(v.nodesOf(v.good))
		switch {
		case rests && v.GivenUp[node] == 0:
			d.Waits, d.Pending = what+": node "+node.String()+" did not get a replica, and is asked again: "+v.Refusals[node], true
		case v.lowerForLeaving(d):
		case rests:
			d.Waits, d.Pending = what+": node "+node.String()+" did not get one in its place, again and again: "+v.Refusals[node], true
		default:
			d.Waits = what + ": no node can take its place" + v.pinnedNote() + v.stuckNote()
		}
		return true
	}
	l := v.learnerOn(node)
	// With many that refuse, one of them is always due to be asked again. It is, as long as a
	// leave waits anyway.
	if l == 0 && !v.replaceable() && v.lowerForLeaving(d) && len(d.Change) > 0 {
		return true
	}
	if l == 0 {
		d.Place = append(d.Place, node)
		d.Waits = cmp.Or(d.Waits, what+": node "+node.String()+" is getting a replica") // a leave may wait for something else
		return true
	}
	next := append(slices.DeleteFunc(slices.Clone(v.Voters), func(r id.Replica) bool { return r == old }), l)
	if !v.CaughtUp[l] || !v.isSafe(next, false) {
		d.Waits, d.Pending = fmt.Sprintf("%s: replica %d is catching up", what, l), true
		return true
	}
	if old == v.Self && len(v.Voters) > 1 {
		d.Waits, d.Pending = what+": it is the leader, and no other voter can take over yet", true
		return true
	}
	if !v.waitsForWrite(d, what, next) {
		d.replaceVoter(old, l, what)
		d.Change[1] = v.dismiss(old, next)
		d.StayJoint = old == v.Self
	}
	return true
}

// Replaces reports, after Decide, whether a voter is gone or has to go.
func (v *View) Replaces() bool { return len(v.bad) > 0 }

// pinnedNote says, for people, which nodes the options leave.
func (v *View) pinnedNote() string {
	if pins := v.Options.PinnedDataCenters; len(pins) > 0 {
		return "; the structure is pinned to " + strings.Join(pins, ", ")
	}
	return ""
}

// stuckNote says, for people, which learners could take a voter's place, did they
// hear the leader, or catch up.
func (v *View) stuckNote() (text string) {
	for _, l := range v.Conf.GetLearners() {
		if r := id.Replica(l); v.Stuck[r] {
			text += fmt.Sprintf("; replica %d on node %s does not hear the leader, or does not catch up", r, v.Members[r])
		}
	}
	return text
}

// whyReplace says, for people, why a voter is to be replaced.
func (v *View) whyReplace(r id.Replica) string {
	node := v.Members[r]
	switch {
	case v.Lost[r] && v.Stopped[r]:
		return fmt.Sprintf("replica %d has stopped on node %s, whose status says why", r, node)
	case v.Lost[r]:
		return fmt.Sprintf("replica %d is lost, because node %s is down or has lost its log", r, node)
	case v.urgency(r) == voterLeaves:
		return fmt.Sprintf("replica %d has to go: node %s leaves", r, node)
	case v.where[node].Drained:
		return fmt.Sprintf("replica %d has to go: node %s is drained", r, node)
	}
	return fmt.Sprintf("replica %d has to go: the options do not allow it on node %s", r, node)
}

func (d *Decision) replaceVoter(old, by id.Replica, why string) {
	d.Change = []*raftpb.ConfChangeSingle{SingleChange(raftpb.ConfChangeAddNode, by), SingleChange(raftpb.ConfChangeRemoveNode, old)}
	d.Why, d.Waits = why, why
}

// SingleChange is the change of one replica, as a part of a membership change.
func SingleChange(t raftpb.ConfChangeType, r id.Replica) *raftpb.ConfChangeSingle {
	return &raftpb.ConfChangeSingle{Type: t.Enum(), NodeId: new(uint64(r))}
}

// grow asks for the replicas that are missing, and makes voters of those that
// have caught up when that makes an odd number.
func (v *View) grow(d *Decision) bool {
	missing := v.target - len(v.Voters)
	if missing <= 0 {
		if wished := wishedVoters(v.Options); len(v.Voters) < wished {
			d.Waits = fmt.Sprintf("%d of %d desired voters: too few established nodes", len(v.Voters), wished)
		}
		return false
	}
	keep := v.nodesOf(v.Voters)
	var ready []id.Replica
	found := 0
	for range missing {
		node, ok := v.pick(keep)
		if !ok {
			break
		}
		keep = append(keep, node)
		found++
		switch l := v.learnerOn(node); {
		case l == 0 && v.unseen():
		case l == 0:
			d.Place = append(d.Place, node)
		case v.CaughtUp[l]:
			ready = append(ready, l)
		}
	}
	d.Waits = fmt.Sprintf("%d of %d desired voters", len(v.Voters), wishedVoters(v.Options))
	need := placement.VoterTarget(len(v.Voters)+found, int(v.Options.Voters)) - len(v.Voters)
	if need <= 0 {
		d.Waits += ": too few nodes"
		_, d.Pending = v.avoidedNode(keep)
		return len(d.Place) > 0
	}
	d.Pending, d.Grows = true, true
	// The number never falls again because nodes died, so one that is dead must not count: the
	// others may be all that there will be.
	if i := slices.IndexFunc(v.Voters, v.mayBeDead); i >= 0 {
		d.Waits += fmt.Sprintf(": waiting for replica %d", v.Voters[i])
		return true
	}
	if len(ready) >= need && v.isSafe(append(slices.Clone(v.Voters), ready[:need]...), false) {
		for _, r := range ready[:need] {
			d.Change = append(d.Change, SingleChange(raftpb.ConfChangeAddNode, r))
		}
		d.Why = "the group can have more voters"
	}
	return true
}

// mayBeDead also holds for a silent replica on a live node, because gossip can take a minute to give a node up.
func (v *View) mayBeDead(r id.Replica) bool {
	_, live := v.where[v.Members[r]]
	return !live || v.Lost[r] || v.Silent[r]
}
