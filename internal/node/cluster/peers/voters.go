package peers

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/raftgroup"
)

// FirstVoters is how many voters a structure needs from its start to survive the loss of one.
const FirstVoters = 3

// MayVote reports whether a node may be given a voter while it is alive. The planner, the health conditions and
// new structures all go by it. A drained node only keeps or gets a voter that no other node can take.
func MayVote(o gossip.Node) bool { return !o.Left && !o.NonVoting && !o.Drained }

// Picker picks the first voters of a new structure, behind them the other nodes that may have one, and last the drained ones.
// If the caller asked for three voters or more and the cluster has that many nodes, it picks none while
// only one is available: the structure would start with a single voter, and be lost with that node.
func (v *View) Picker(s id.Structure, opt raftgroup.Options) catalog.Picker {
	return func(without []id.Node) []id.Node {
		creator := placement.Node{ID: v.Self, DataCenter: v.DataCenter}
		where := v.Preference().Placement(s, opt)
		picked := placement.CandidatesFor(creator, s, v.LiveVoters(), where, without)
		picked = append(picked, placement.Candidates(s, v.live(func(o gossip.Node) bool { return o.Drained && !o.Left }), where, without)...)
		several := slices.ContainsFunc(picked, func(o id.Node) bool { return o != picked[0] })
		if !several && opt.Voters >= FirstVoters && v.countExpected(opt) >= FirstVoters {
			return nil
		}
		return picked
	}
}

// countExpected counts the possible voters, but not those that are down outside the primary data center. After a
// promotion they may never return, and a site of one node could not add a shard to its stores.
func (v *View) countExpected(opt raftgroup.Options) (expected int) {
	primary := v.Preference().Primary
	for _, o := range v.PossibleVoters(opt) {
		if primary == "" || !opt.Placement().Allows(primary) || placement.SameDataCenter(o.DataCenter, primary) || o.Alive && !v.isMarkedDown(o.ID) {
			expected++
		}
	}
	return expected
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

// PossibleVoters are the known nodes, dead and drained ones included, that may hold a voter under these options.
func (v *View) PossibleVoters(opt raftgroup.Options) []gossip.Node {
	return slices.DeleteFunc(v.Gossip().Nodes(), func(o gossip.Node) bool {
		return o.Left || o.NonVoting || !opt.Placement().Allows(o.DataCenter)
	})
}

// ExplainPlacement adds to ErrNoNodes why the picker found too few nodes.
func (v *View) ExplainPlacement(err error, opt raftgroup.Options) error {
	if !errors.Is(err, catalog.ErrNoNodes) {
		return err
	}
	if names := DataCenters(v.LiveVoters()); !slices.ContainsFunc(names, opt.Placement().Allows) {
		return fmt.Errorf("%w: no voting node is where the options allow; the data centers are %q", err, names)
	}
	known := v.PossibleVoters(opt)
	if opt.Voters < FirstVoters || len(known) < FirstVoters {
		return err
	}
	var down []string
	for _, o := range known {
		if !o.Alive {
			down = append(down, o.ID.String())
		}
	}
	return fmt.Errorf("%w: %d voters were asked for, and fewer than 2 of %d nodes answer (down: %v)", err, opt.Voters, len(known), down)
}

// Respell replaces each data center in a change by the cluster's spelling of it, if that is
// unambiguous, because the first release compares names exactly. Other names stay: their nodes may join later.
func (v *View) Respell(change raftgroup.OptionsChange) raftgroup.OptionsChange {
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
// ID, which survives restarts and which nodes of every release have.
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
