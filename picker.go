package copycat

import (
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/raftgroup"
)

// firstVoters is how many voters a structure needs from its start to survive the loss of one.
const firstVoters = 3

// picker picks the first voters of a new structure, and behind them the other nodes that may have one.
// If the caller asked for three voters or more and the cluster has that many nodes, it picks none while
// only one is available: the structure would start with a single voter, and be lost with that node.
func (n *node) picker(s id.Structure, opt raftgroup.Options) catalog.Picker {
	return func(without []id.Node) []id.Node {
		picked := placement.Candidates(s, n.liveVoters(), opt.Placement(), without)
		several := slices.ContainsFunc(picked, func(o id.Node) bool { return o != picked[0] })
		if !several && opt.Voters >= firstVoters && len(n.possibleVoters(opt)) >= firstVoters {
			return nil
		}
		return picked
	}
}

// liveVoters are the live nodes that may hold a voter.
func (n *node) liveVoters() (live []placement.Node) {
	known := n.gossip.Load().Nodes()
	newcomers := n.newcomers(known)
	for _, o := range known {
		if o.Alive && !o.Left && !o.NonVoting {
			live = append(live, placement.Node{ID: o.ID, DataCenter: o.DataCenter, Rack: o.Rack, Capacity: o.Capacity, Newcomer: newcomers[o.ID]})
		}
	}
	return live
}

// possibleVoters are the known nodes, dead ones included, that may hold a voter under these options.
func (n *node) possibleVoters(opt raftgroup.Options) []gossip.Node {
	return slices.DeleteFunc(n.gossip.Load().Nodes(), func(o gossip.Node) bool {
		return o.Left || o.NonVoting || !opt.Placement().Allows(o.DataCenter)
	})
}

// explainPlacement adds to ErrNoNodes why the picker found too few nodes.
func (n *node) explainPlacement(err error, opt raftgroup.Options) error {
	if !errors.Is(err, ErrNoNodes) {
		return err
	}
	if names := dataCentersOf(n.liveVoters()); !slices.ContainsFunc(names, opt.Placement().Allows) {
		return fmt.Errorf("%w: no voting node is where the options allow; the data centers are %q", err, names)
	}
	known := n.possibleVoters(opt)
	if opt.Voters < firstVoters || len(known) < firstVoters {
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

// respell replaces each data center in a change by the cluster's spelling of it, if that is
// unambiguous, because the first release compares names exactly. Other names stay: their nodes may join later.
func (n *node) respell(change raftgroup.OptionsChange) raftgroup.OptionsChange {
	var names []string
	for _, o := range n.gossip.Load().Nodes() {
		if !slices.Contains(names, o.DataCenter) {
			names = append(names, o.DataCenter)
		}
	}
	known := func(name string) string {
		if found := spellings(name, names); len(found) == 1 && name != "" {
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
	if pins := spellings(o.PreferredDataCenter, o.PinnedDataCenters); len(pins) == 1 {
		o.PreferredDataCenter = pins[0]
	}
	return change
}
