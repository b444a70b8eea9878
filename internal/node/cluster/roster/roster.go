// Package roster records which voting nodes should exist.
//
// Gossip starts empty and forgets dead nodes, so it cannot tell a node that is down from one that never existed.
// The roster in node.json lists each voting node from when it is first seen, with its name, site, address and
// version. A node stays until it leaves, is removed, or has been replaced in its site. Level checks, dialing, the
// pair of sites, the upgrade's census and promotion all read this list.
//
// A node that is down and in no group of the whole cluster is unused (review.go). It stays in the list, but it may be
// written off until it returns: it then gets no vote, and neither a promotion nor an upgrade waits for it (unused.go).
//
// A node copies a peer's list whenever it meets nodes again, since it may have missed arrivals and departures.
// Each record carries the incarnation that it describes, so an old copy never revives a node that is gone.
package roster

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
)

// longAgo is Peer.Down for an outage whose beginning a stored roster of an earlier release lacks.
const longAgo = 1

// records is one version of the roster. It is not changed once a Roster has it.
type records map[id.Node]datadir.Peer

// Roster is one node's list. It is safe for concurrent use, and a nil Roster is empty.
type Roster struct {
	dir     *datadir.Dir
	self    id.Node
	site    string
	started time.Time

	current  atomic.Pointer[records]
	changing iolock.Mutex // held while the records are changed and stored
	moved    sync.Map     // has the id.Node of each absent node at whose address another node has answered
}

// Open reads the roster of a node in the given data center.
func Open(dir *datadir.Dir, dataCenter string) *Roster {
	self := dir.Identity()
	r := &Roster{dir: dir, self: self.Node, site: dataCenter, started: time.Now()}
	r.current.Store(new(read(self, dataCenter)))
	return r
}

// read returns the stored records. A release without a roster has recorded only the lost nodes, and the IDs in its own site.
func read(self datadir.Identity, dataCenter string) records {
	var stored []datadir.Peer
	for _, node := range self.Neighbors {
		stored = append(stored, datadir.Peer{NodeID: node, DataCenter: dataCenter})
	}
	for _, p := range self.Lost {
		p.Down = cmp.Or(p.Down, longAgo)
		stored = append(stored, p)
	}
	all := parse(append(stored, self.Roster...))
	delete(all, self.Node)
	return all
}

// parse skips a record with a malformed ID. Of two records of one node, the later one counts.
func parse(list []datadir.Peer) records {
	all := make(records, len(list))
	for _, p := range list {
		if node, err := id.ParseNode(p.NodeID); err == nil {
			all[node] = p
		}
	}
	return all
}

func isExpected(p datadir.Peer) bool { return !p.Gone && !p.Replaced }

func (all records) sorted() []datadir.Peer {
	return slices.SortedFunc(maps.Values(all), func(a, b datadir.Peer) int { return cmp.Compare(a.NodeID, b.NodeID) })
}

func (r *Roster) records() records {
	if r == nil {
		return nil
	}
	return *r.current.Load()
}

// Node describes a recorded node as one that is down. Left says that it is no longer expected.
func (r *Roster) Node(node id.Node) (gossip.Node, bool) {
	p, recorded := r.records()[node]
	if !recorded || p.Replaced {
		return gossip.Node{}, false
	}
	return r.describe(node, p), true
}

// Has reports whether a node is recorded, also as one that has departed or been replaced.
func (r *Roster) Has(node id.Node) bool {
	_, recorded := r.records()[node]
	return recorded
}

// LastFormer returns the youngest node of a name that is no longer expected, or the zero ID.
func (r *Roster) LastFormer(name string) (last id.Node) {
	for node, p := range r.records() {
		if p.Name == name && !isExpected(p) && node.Compare(last) > 0 {
			last = node
		}
	}
	return last
}

// Address returns where to dial an expected node that gossip does not know.
func (r *Roster) Address(node id.Node) (string, bool) {
	p := r.records()[node]
	if p.Address == "" || !isExpected(p) {
		return "", false
	}
	_, moved := r.moved.Load(node)
	return p.Address, !moved
}

func (r *Roster) describe(node id.Node, p datadir.Peer) gossip.Node {
	return gossip.Node{
		ID: node, Incarnation: p.Incarnation, Name: p.Name, DataCenter: p.DataCenter, Rack: p.Rack, Transport: p.Address,
		Version: p.Version, Left: p.Gone, Since: downSince(p, r.started),
	}
}

// downSince returns when a node went down that gossip does not know. Without a record, that is when this process started.
func downSince(p datadir.Peer, started time.Time) time.Time {
	switch p.Down {
	case 0:
		return started
	case longAgo:
		return time.Time{}
	}
	return time.Unix(p.Down, 0)
}

// Complete appends the expected nodes that gossip does not know, ordered by ID, to those that it knows.
// It sets Left on a dead node whose departure gossip has missed.
func (r *Roster) Complete(known []gossip.Node) []gossip.Node {
	all := r.records()
	listed := make(map[id.Node]bool, len(known))
	for i, o := range known {
		listed[o.ID] = true
		isDeadVoter := !o.Alive && !o.NonVoting
		if p := all[o.ID]; isDeadVoter && p.Gone && p.Incarnation >= o.Incarnation {
			known[i].Left = true
		}
	}
	var absent []gossip.Node
	for node, p := range all {
		if !listed[node] && isExpected(p) {
			absent = append(absent, r.describe(node, p))
		}
	}
	slices.SortFunc(absent, func(a, b gossip.Node) int { return a.ID.Compare(b.ID) })
	return append(known, absent...)
}

// Expect records voting nodes that have yet to be seen, and whose version is at least the given one.
func (r *Roster) Expect(nodes []id.Node, version uint32) error {
	return r.change(func(all records) {
		for _, node := range nodes {
			if _, recorded := all[node]; !recorded {
				all[node] = datadir.Peer{NodeID: node.String(), Version: version}
			}
		}
	})
}

// change edits a copy of the records. The edit takes effect even if the disk fails, and the next change stores it.
func (r *Roster) change(edit func(records)) error {
	r.changing.Lock()
	defer r.changing.Unlock()
	next := maps.Clone(r.records())
	edit(next)
	delete(next, r.self)
	r.current.Store(&next)

	list := next.sorted()
	if slices.Equal(list, r.dir.Identity().Roster) {
		return nil
	}
	return r.dir.Change(func(i *datadir.Identity) { i.Roster, i.Lost, i.Neighbors = list, nil, nil })
}
