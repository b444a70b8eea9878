package roster

import (
	"slices"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

func TestWhoIsWrittenOff(t *testing.T) {
	began := time.Unix(1e9, 0)
	loss := began.Add(time.Hour)
	node := func(site, address string, created time.Duration, alive bool) gossip.Node {
		return gossip.Node{ID: id.Node(ulid.MustNew(ulid.Timestamp(began.Add(created)), nil)), DataCenter: site, Transport: address, Alive: alive}
	}
	primary, lost := node("a", "a1", 0, true), node("b", "b1", time.Second, false)
	stray := node("x", "x1", time.Minute, false)
	for name, c := range map[string]struct {
		others []gossip.Node
		want   []id.Node
	}{
		"the standby":              {},
		"a younger neighbor":       {others: []gossip.Node{node("b", "b2", time.Minute, true)}},
		"at its address":           {[]gossip.Node{node("B", "b1", time.Minute, true)}, []id.Node{lost.ID}},
		"created since the loss":   {[]gossip.Node{node("b", "b2", 59*time.Minute, true)}, []id.Node{lost.ID}},
		"a successor that is down": {others: []gossip.Node{node("b", "b1", 2*time.Hour, false)}},
		"a node in another site":   {others: []gossip.Node{node("a", "b1", 2*time.Hour, true)}},
		"a new standby":            {[]gossip.Node{node("c", "c1", 2*time.Hour, true)}, []id.Node{lost.ID}},
		"a node without a site":    {others: []gossip.Node{node("", "c1", 2*time.Hour, true)}},
		"the standby and a stray":  {[]gossip.Node{stray}, []id.Node{stray.ID}},
	} {
		unused := datadir.Peer{Down: loss.Unix(), Unused: true}
		r := new(Roster)
		r.current.Store(&records{lost.ID: unused, stray.ID: unused})
		if got := r.WrittenOff(append(c.others, primary, lost)); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestOnlyAReturnClearsUnused(t *testing.T) {
	now, node := time.Unix(1e9, 0), id.Node{1}
	stored := datadir.Peer{NodeID: node.String(), Incarnation: 2, Down: 1000, Unused: true}
	all := records{node: stored}
	if all.observe(gossip.Node{ID: node, Incarnation: 2, Since: now}, now); all[node] != stored {
		t.Errorf("after gossip has learned of the outage anew: %+v", all[node])
	}
	if all.observe(gossip.Node{ID: node, Incarnation: 2, Alive: true}, now); all[node].Unused || all[node].Down != 0 {
		t.Errorf("after a return: %+v", all[node])
	}
}
