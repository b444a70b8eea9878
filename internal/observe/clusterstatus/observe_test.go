package clusterstatus

import (
	"crypto/rand"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestHistoryListsOnlyWhatHappened(t *testing.T) {
	now := time.Now()
	createdAt := func(at time.Time) id.Node {
		node, err := id.NewNode(at, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		return node
	}
	self, older, younger := createdAt(now), createdAt(now.Add(-time.Hour)), createdAt(now.Add(time.Hour))
	created, found := id.Group{Structure: id.Structure{1}}, id.Group{Structure: id.Structure{2}}
	leads := func(g id.Group, node id.Node) api.Event {
		return api.Event{Kind: api.EventLeaderChanged, Group: g, Node: node}
	}
	var h History
	h.Begin(self)
	h.FollowReplicas([]*api.GroupStatus{{Group: found, LeaderNode: older}})
	for _, step := range []struct {
		story string
		event api.Event
		want  string
	}{
		{"a starting node meets the others", api.Event{Kind: api.EventNodeJoined, Node: older}, ""},
		{"a new node", api.Event{Kind: api.EventNodeJoined, Node: younger}, "node joined"},
		{"it stops", api.Event{Kind: api.EventNodeDown, Node: younger}, "node down"},
		{"it restarts", api.Event{Kind: api.EventNodeJoined, Node: younger}, "node reachable again"},
		{"a first election", leads(created, self), "leader elected"},
		{"the leader wins again", leads(created, self), "leader re-elected"},
		{"it loses", leads(created, older), "leader changed"},
		{"a follower finds its leader again", leads(created, older), ""},
		{"the leader that a restarted node has found loses", leads(found, younger), "leader changed"},
		{"a new replica's first leader", api.Event{Kind: api.EventLeaderChanged, Group: found, Node: older, Joined: true}, ""},
		{"a move", api.Event{Kind: api.EventReplicaReplaced, Group: found, Node: older, ByNode: younger}, "replica replaced"},
		{"a lost log", api.Event{Kind: api.EventReplicaReplaced, Group: found, Node: older, ByNode: older}, "replica rebuilt"},
	} {
		now = now.Add(time.Minute)
		step.event.At = now
		before, got := len(h.Events()), ""
		h.Observe(step.event, "", false)
		if all := h.Events(); len(all) > before {
			got = all[before].Kind
		}
		if got != step.want {
			t.Errorf("%s: got %q, want %q", step.story, got, step.want)
		}
	}
	if h.FollowReplicas(nil); len(h.leaders) != 0 {
		t.Errorf("the leaders of removed replicas stay: %v", h.leaders)
	}
}

// A node that is cut off sees all others go down.
func TestEventOfOneWitnessNamesIt(t *testing.T) {
	a, b, c := id.Node{1}, id.Node{2}, id.Node{3}
	var reports []*Report
	for self, lost := range map[id.Node]id.Node{a: c, b: c, c: a} {
		var h History
		h.Begin(self)
		h.Observe(api.Event{Kind: api.EventNodeDown, Node: lost}, "", false)
		reports = append(reports, &Report{Events: h.Events()})
	}
	seenBy := make(map[string]string)
	for _, e := range mergeEvents(reports) {
		seenBy[e.Node] = e.SeenBy
	}
	if len(seenBy) != 2 || seenBy[c.String()] != "" || seenBy[a.String()] != c.String() {
		t.Errorf("got %v", seenBy)
	}
}

func TestEachOutageIsListedOnce(t *testing.T) {
	seen := func(by string, kindsAt map[int64]string) *Report {
		r := new(Report)
		for second, kind := range kindsAt {
			r.Events = append(r.Events, Event{At: time.Unix(second, 0), Kind: kind, Node: "c", SeenBy: by})
		}
		return r
	}
	const down = "node down"
	got := mergeEvents([]*Report{
		seen("a", map[int64]string{0: down, 60: nodeIsBack, 62: down}),
		seen("b", map[int64]string{24: down, 61: nodeIsBack}),
	})
	want := []Event{
		{At: time.Unix(62, 0), Kind: down, Node: "c", SeenBy: "a"},
		{At: time.Unix(60, 0), Kind: nodeIsBack, Node: "c"},
		{At: time.Unix(0, 0), Kind: down, Node: "c"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestEventsShareTheNamesOfNodes(t *testing.T) {
	for _, e := range mergeEvents([]*Report{
		{Events: []Event{{Kind: "replica lost", Node: "1"}, {Kind: "replica replaced", ByNode: "1"}}},
		{Events: []Event{{Kind: "node down", Node: "1", NodeName: "c"}}},
	}) {
		if e.NodeName+e.ByNodeName != "c" {
			t.Errorf("%+v", e)
		}
	}
}
