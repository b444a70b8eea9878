package peers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/roster"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// FirstVoters is how many voters a structure needs from its start to survive the loss of one.
const FirstVoters = 3

// MayVote reports whether a node may be given a voter while it is alive. The planner, the health conditions and
// new structures all go by it. A drained node only keeps or gets a voter that no other node can take.
func MayVote(o gossip.Node) bool { return !o.Left && !o.NonVoting && !o.Drained }

// Picker picks the first voters of a new structure, behind them the other nodes that may have one, and last the drained ones.
// If the options allow three expected nodes, it picks none while only one is available: the structure would start
// with a single voter, and be lost with that node.
func (v *View) Picker(ctx context.Context, s id.Structure, opt api.Options) catalog.Picker {
	return func(without []id.Node) []id.Node {
		picked := v.candidates(s, opt, without)
		if len(picked) >= FirstVoters || opt.WithDefaults().Voters < FirstVoters {
			return picked
		}
		// Gossip may not have told this node of the others yet, as in a cluster that has just been founded.
		if v.RosterService.Refresh(ctx) != nil {
			return nil
		}
		if len(picked) == 1 && v.countExpected(opt) >= FirstVoters {
			return nil
		}
		return picked
	}
}

// candidates returns the live nodes that may take a voter of a new structure, each once and the best first.
func (v *View) candidates(s id.Structure, opt api.Options, without []id.Node) (picked []id.Node) {
	creator := placement.Node{ID: v.Self, DataCenter: v.DataCenter}
	where := v.Preference().Placement(s, opt)
	drained := v.live(func(o gossip.Node) bool { return o.Drained && !o.Left })
	for _, node := range slices.Concat(placement.CandidatesFor(creator, s, v.LiveVoters(), where, without), placement.Candidates(s, drained, where, without)) {
		if !slices.Contains(picked, node) {
			picked = append(picked, node)
		}
	}
	return picked
}

// countExpected counts the expected voters that a creation waits for. It leaves out the former nodes of a machine
// that now runs another one, or a site of one machine would seem to have three nodes after two new disks.
func (v *View) countExpected(opt api.Options) (expected int) {
	nodes := slices.DeleteFunc(v.expectedVoters(opt, v.RosterService.Outlook()), v.isDownInStandby(opt))
	for _, o := range nodes {
		if !hasSuccessor(o, nodes) {
			expected++
		}
	}
	return expected
}

// hasSuccessor reports whether a younger one of nodes has the address of a node that is down.
func hasSuccessor(o gossip.Node, nodes []gossip.Node) bool {
	succeeds := func(next gossip.Node) bool { return next.Transport == o.Transport && next.ID.Compare(o.ID) > 0 }
	return !o.Alive && o.Transport != "" && slices.ContainsFunc(nodes, succeeds)
}

// isDownInStandby selects the nodes that are down outside the primary data center. After a promotion they may
// never return, and a site of one node could not add a shard to its stores if it waited for them.
func (v *View) isDownInStandby(opt api.Options) func(gossip.Node) bool {
	primary := v.Preference().Primary
	hasPrimary := primary != "" && opt.Placement().Allows(primary)
	return func(o gossip.Node) bool {
		up := o.Alive && !v.isMarkedDown(o.ID)
		return hasPrimary && !up && !placement.SameDataCenter(o.DataCenter, primary)
	}
}

// expectedVoters returns the nodes that a new structure with these options can count on, dead and drained ones included.
//
// The catalog's size says whether the cluster has three nodes. If it has fewer, the roster's absent nodes are those
// that a recovery or a promotion has given up. Then only a caller that asks for three voters waits for nodes
// that gossip still remembers.
func (v *View) expectedVoters(opt api.Options, outlook roster.Outlook) []gossip.Node {
	var nodes []gossip.Node
	switch {
	case len(outlook.Voters) >= FirstVoters, outlook.Live >= FirstVoters:
		nodes = v.Counted()
	case opt.Voters >= FirstVoters:
		nodes = Without(v.Gossip().Nodes(), v.Roster.WrittenOff(v.Expected()))
	}
	return slices.DeleteFunc(nodes, func(o gossip.Node) bool {
		return o.Left || o.NonVoting || !opt.Placement().Allows(o.DataCenter)
	})
}

// DeferrableVoters implements catalog.Deferral. It puts the catalog's voters first, and nodes with a successor last.
// It leaves out a node whose feature level is unknown, because such a member would keep the structure from raising
// its level, and so from opening.
func (v *View) DeferrableVoters(opt api.Options) []id.Node {
	outlook := v.RosterService.Outlook()
	expected := v.expectedVoters(opt, outlook)
	if len(outlook.Voters) == 0 { // no replica of the catalog has answered
		expected = v.expectedVoters(opt.WithDefaults(), outlook)
	} else if len(outlook.Voters) < FirstVoters { // a promotion has given the other site up
		expected = slices.DeleteFunc(expected, v.isDownInStandby(opt))
	}
	var first, others, last []id.Node
	for _, o := range expected {
		switch {
		case o.Version == 0:
		case hasSuccessor(o, expected):
			last = append(last, o.ID)
		case slices.Contains(outlook.Voters, o.ID):
			first = append(first, o.ID)
		default:
			others = append(others, o.ID)
		}
	}
	return slices.Concat(first, others, last)
}

// DownVoters implements api.Directory. A node is not expected back if it was replaced, if no voter of its site runs
// and stays, or if gossip has forgotten it. So nothing waits for an abandoned site, or for ever.
func (v *View) DownVoters(in func(dataCenter string) bool) (down []id.Node) {
	nodes, live := v.Expected(), v.LiveVoters()
	for i, o := range nodes {
		nodes[i].Left = o.Left && !o.Alive // a successor that is leaving does not revive the node that it has replaced
	}
	for _, o := range Without(slices.Clone(nodes), v.Roster.WrittenOff(nodes)) {
		_, remembered := v.Known(o.ID)
		siteRuns := slices.ContainsFunc(live, func(n placement.Node) bool { return placement.SameDataCenter(n.DataCenter, o.DataCenter) })
		mayReturn := remembered && siteRuns && !hasSuccessor(o, nodes)
		if isDownVoter := !o.Alive && MayVote(o); isDownVoter && mayReturn && in(o.DataCenter) {
			down = append(down, o.ID)
		}
	}
	return down
}

// VotingDataCenters implements api.Directory. The roster writes a third site off soon after its votes have
// moved. Such a site counts until gossip has forgotten it too, so an outage counts and an abandoned site does not.
func (v *View) VotingDataCenters() (names []string) {
	nodes := v.Expected()
	writtenOff := v.Roster.WrittenOff(nodes)
	for _, o := range nodes {
		_, remembered := v.Known(o.ID)
		mayReturn := remembered || !slices.Contains(writtenOff, o.ID)
		name := placement.DataCenterKey(o.DataCenter)
		isNewName := name != "" && !slices.Contains(names, name)
		if MayVote(o) && mayReturn && isNewName {
			names = append(names, name)
		}
	}
	return names
}

// LiveVoters are the live nodes that may be given a voter.
func (v *View) LiveVoters() []placement.Node { return v.live(MayVote) }

func (v *View) live(wanted func(gossip.Node) bool) (live []placement.Node) {
	known := v.all()
	newcomers := v.newcomers(known)
	for _, o := range known {
		if o.Alive && wanted(o) {
			live = append(live, placement.Node{ID: o.ID, DataCenter: o.DataCenter, Rack: o.Rack, Capacity: o.Capacity, Newcomer: newcomers[o.ID]})
		}
	}
	return live
}

// ExplainPlacement adds to ErrNoNodes why the picker found too few nodes.
func (v *View) ExplainPlacement(err error, opt api.Options) error {
	if !errors.Is(err, catalog.ErrNoNodes) {
		return err
	}
	if names := DataCenters(v.LiveVoters()); !slices.ContainsFunc(names, opt.Placement().Allows) {
		return fmt.Errorf("%w: no voting node is where the options allow; the data centers are %q", err, names)
	}
	known, voters := v.expectedVoters(opt, v.RosterService.Outlook()), opt.WithDefaults().Voters
	if voters < FirstVoters || len(known) < FirstVoters {
		return err
	}
	var down []string
	for _, o := range known {
		if !o.Alive {
			down = append(down, o.ID.String())
		}
	}
	return fmt.Errorf("%w: %d voters were asked for, and fewer than 2 of %d nodes answer (down: %v)", err, voters, len(known), down)
}

// Respell replaces each data center in a change by the cluster's spelling of it, if that is
// unambiguous, because the log compares the preferred one with the pins exactly, and callers compare it with their own.
// Other names stay: their nodes may join later.
func (v *View) Respell(change api.OptionsChange) api.OptionsChange {
	var names []string
	for _, o := range v.Gossip().Nodes() {
		if !slices.Contains(names, o.DataCenter) {
			names = append(names, o.DataCenter)
		}
	}
	known := func(name string) string {
		if found := Spellings(name, names); len(found) == 1 && name != "" {
			return found[0]
		}
		return name
	}
	o := &change.Options
	o.PreferredDataCenter, o.PinnedDataCenters = known(o.PreferredDataCenter), slices.Clone(o.PinnedDataCenters)
	for i, pin := range o.PinnedDataCenters {
		if name := known(pin); !slices.Contains(o.PinnedDataCenters, name) {
			o.PinnedDataCenters[i] = name
		}
	}
	o.VoterDataCenters = slices.Clone(o.VoterDataCenters)
	for i, name := range o.VoterDataCenters {
		o.VoterDataCenters[i] = known(name)
	}
	if pins := Spellings(o.PreferredDataCenter, o.PinnedDataCenters); len(pins) == 1 {
		o.PreferredDataCenter = pins[0]
	}
	return change
}

// A node is a newcomer for at most probationFactor times ReplaceAfter, and never beyond maxProbation.
const (
	probationFactor = 5
	maxProbation    = 30 * time.Minute
)

// newcomers returns those of the known nodes that may be short-lived. A node's age is that of its
// ID, which survives restarts.
func (v *View) newcomers(known []gossip.Node) map[id.Node]bool {
	arrivals := make([]placement.Arrival, 0, len(known))
	for _, o := range known {
		if o.NonVoting || o.Left {
			continue
		}
		at := ulid.Time(ulid.ULID(o.ID).Time())
		if o.Since.Before(at) { // its clock was ahead
			at = o.Since
		}
		arrivals = append(arrivals, placement.Arrival{Node: o.ID, At: at, Alive: o.Alive})
	}
	return placement.Newcomers(arrivals, time.Now(), probationFactor*min(v.ReplaceAfter, maxProbation/probationFactor))
}

// DataCenters returns the sorted names of the data centers of nodes.
func DataCenters(nodes []placement.Node) (names []string) {
	for _, o := range nodes {
		names = append(names, o.DataCenter)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
