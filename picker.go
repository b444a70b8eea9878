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
// fewer are available: the structure would start with a single voter, and be lost with that node.
func (n *node) picker(s id.Structure, opt raftgroup.Options) catalog.Picker {
	return func(without []id.Node) []id.Node {
		var live []placement.Node
		known, available := n.possibleVoters(opt), 0
		for _, o := range known {
			if o.Alive {
				live = append(live, placement.Node{ID: o.ID, DataCenter: o.DataCenter, Rack: o.Rack, Capacity: o.Capacity})
			}
			if o.Alive && !slices.Contains(without, o.ID) {
				available++
			}
		}
		if opt.Voters >= firstVoters && len(known) >= firstVoters && available < firstVoters {
			return nil
		}
		return placement.Candidates(s, live, opt.Placement(), without)
	}
}

// possibleVoters are the known nodes, dead ones included, that may hold a voter under these options.
func (n *node) possibleVoters(opt raftgroup.Options) []gossip.Node {
	return slices.DeleteFunc(n.gossip.Load().Nodes(), func(o gossip.Node) bool {
		return o.Left || o.NonVoting || len(opt.PinnedDataCenters) > 0 && !slices.Contains(opt.PinnedDataCenters, o.DataCenter)
	})
}

// explainPlacement adds to ErrNoNodes why the picker found too few nodes.
func (n *node) explainPlacement(err error, opt raftgroup.Options) error {
	if !errors.Is(err, ErrNoNodes) {
		return err
	}
	known := n.possibleVoters(opt)
	if len(known) == 0 {
		return fmt.Errorf("%w: no voting node is where the options allow; the data centers are %q", err, n.dataCenters())
	}
	if opt.Voters < firstVoters || len(known) < firstVoters {
		return err
	}
	var down []string
	for _, o := range known {
		if !o.Alive {
			down = append(down, o.ID.String())
		}
	}
	return fmt.Errorf("%w: %d voters were asked for, and fewer than %d of %d nodes answer (down: %v)", err, opt.Voters, firstVoters, len(known), down)
}

// respell replaces each data center in a change by the cluster's spelling of it, if that is
// unambiguous. Other names stay: their nodes may join later.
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
		o.PinnedDataCenters[i] = known(pin)
	}
	return change
}
