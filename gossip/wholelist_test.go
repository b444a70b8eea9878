package gossip

import (
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
)

// Publish makes replicas the whole list of what this node hosts.
func (g *Gossip) Publish(replicas []Replica) {
	g.tracker.mu.Lock()
	hosted, gone := g.tracker.directory.changesTo(replicas)
	g.tracker.mu.Unlock()
	g.PublishChanges(hosted, gone)
}

// publish is amend for a whole list.
func (d *directory) publish(replicas []Replica) (from, to uint64, whole bool, err error) {
	return d.amend(d.changesTo(replicas))
}

// changesTo returns the arguments with which amend makes replicas the own list. Of a group's replicas, the newest counts.
func (d *directory) changesTo(replicas []Replica) (hosted []Replica, gone []id.Group) {
	newest := make(map[id.Group]Replica, len(replicas))
	for _, r := range replicas {
		if old, twice := newest[r.Group]; !twice || old.ID < r.ID {
			newest[r.Group] = r
		}
	}
	for group := range d.own.current.entries {
		if _, stays := newest[group]; !stays {
			gone = append(gone, group)
		}
	}
	return slices.Collect(maps.Values(newest)), gone
}
