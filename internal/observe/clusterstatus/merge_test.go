package clusterstatus

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

var errSilent = errors.New("silent")

// survey has a catalog that the first voter leads. A node's first letter is its data center.
func survey(voters, outgoing, learners string) Survey {
	var members []Member
	for _, node := range strings.Fields(voters + " " + outgoing + " " + learners) {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.Node == node }) {
			members = append(members, Member{
				Replica: id.Replica(len(members) + 1), Node: node, Leader: len(members) == 0,
				Voter: strings.Contains(voters, node), Outgoing: strings.Contains(outgoing, node),
			})
		}
	}
	var s Survey
	for _, m := range members {
		s.Peers = append(s.Peers, Peer{
			Node:   Node{ID: m.Node, DataCenter: m.Node[:1]},
			Report: &Report{Replicas: []Replica{{ID: m.Replica, Leads: m.Leader, Members: slices.Clone(members)}}},
		})
	}
	return s
}

func TestDataCenterLoss(t *testing.T) {
	fail := func(err error, peers ...int) func(*Survey) {
		return func(s *Survey) {
			for _, i := range peers {
				s.Peers[i].Report, s.Peers[i].Err = nil, err
			}
		}
	}
	const spread = "a1 b1 c1"
	for name, c := range map[string]struct {
		voters, outgoing, learners string
		change                     func(*Survey)
		want                       string
	}{
		"spread":            {voters: spread, want: "healthy available []"},
		"majority in one":   {voters: "a1 a2 b1", learners: "c1 c2", want: "healthy available [a]"},
		"even split":        {voters: "a1 a2 b1 b2", want: "healthy available [a b]"},
		"two spellings":     {voters: "a1 A2 b1", want: "healthy available [a]"},
		"joint":             {voters: "a1 b1 b2", outgoing: "a1 a2 c1", want: "healthy available [a b]"},
		"outgoing are down": {voters: spread, outgoing: "a1 d1 d2", change: fail(errSilent, 3, 4), want: "critical no quorum []"},
		"dead voter":        {voters: spread, change: fail(errSilent, 2), want: "warning degraded [a b]"},
		"dead learner":      {voters: spread, learners: "d1", change: fail(errSilent, 3), want: "warning available []"},
		"stopped client":    {voters: spread, learners: "d1", change: fail(ErrDown, 3), want: "healthy available []"},
		"stopped voter":     {voters: spread, change: fail(ErrDown, 2), want: "warning degraded [a b]"},
		"dead leader":       {voters: spread, change: fail(errSilent, 0), want: "critical no leader [b c]"},
		"dead majority":     {voters: spread, change: fail(errSilent, 1, 2), want: "critical no quorum []"},
		"forgotten node":    {voters: spread, change: func(s *Survey) { s.Peers = s.Peers[:2] }, want: "warning degraded [a b]"},
		"lost replica":      {voters: spread, change: func(s *Survey) { s.Peers[1].Report.Replicas = nil }, want: "warning degraded [a c]"},
		"full disk":         {voters: spread, change: func(s *Survey) { s.Peers[1].Report.Replicas[0].Stalled = true }, want: "warning degraded [a c]"},
		"unheard by leader": {voters: spread, change: func(s *Survey) { s.Peers[0].Report.Replicas[0].Members[1].Down = true }, want: "warning degraded [a c]"},
		"deposed leader": {voters: spread, want: "critical no leader []", change: func(s *Survey) {
			r := &s.Peers[1].Report.Replicas[0]
			r.Term, r.Members[0].Leader = 2, false
		}},
		"recovered": {voters: spread, want: "healthy available [c]", change: func(s *Survey) {
			r := &s.Peers[2].Report.Replicas[0]
			r.Group.Incarnation.Recovery, r.Members = 1, []Member{{Replica: r.ID, Node: "c1", Voter: true, Leader: true}}
		}},
	} {
		s := survey(c.voters, c.outgoing, c.learners)
		if c.change != nil {
			c.change(&s)
		}
		cluster := Merge(s)
		catalog := cluster.Structures[0]
		if got := fmt.Sprintf("%s %s %v", cluster.Health, catalog.State, catalog.DependsOn); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
		for _, dc := range cluster.DataCenters {
			if want := slices.Contains(catalog.DependsOn, dc.Name); dc.StopsCatalog != want || (dc.Stops == 1) != want {
				t.Errorf("%s: %+v", name, dc)
			}
		}
	}
}

func TestStructuresWithoutReportingReplicas(t *testing.T) {
	vanished, stranded, deleted, deleting, undecided := id.Structure{1}, id.Structure{2}, id.Structure{3}, id.Structure{4}, id.Structure{5}
	s := survey("a1", "", "")
	r := s.Peers[0].Report
	r.Cataloged = []id.Structure{vanished, stranded, deleting}
	r.Replicas = append(r.Replicas, Replica{Group: id.Group{Structure: deleting}, Deleted: true}, Replica{Group: id.Group{Structure: undecided}, Prepared: true})
	for _, structure := range []id.Structure{stranded, deleted} {
		s.Gossiped = append(s.Gossiped, Replica{Group: id.Group{Structure: structure}, Members: []Member{{Node: "dead", Voter: true}}})
	}
	for index, want := range map[uint64][]id.Structure{0: {stranded, deleted}, 9: {vanished, stranded}} {
		r.CatalogIndex = index
		got := Merge(s).Select(Query{Problems: true, Limit: 9}, namedID).Structures
		got = slices.DeleteFunc(got, func(g Structure) bool { return g.Catalog }) // it has one voter
		if !slices.EqualFunc(got, want, func(g Structure, w id.Structure) bool { return g.ID == w.String() && g.Inferred && g.State == NoQuorum }) {
			t.Errorf("catalog at %d: %+v, want %v", index, got, want)
		}
	}
}

func namedID(name string) *id.Structure {
	s := id.Structure{1}
	copy(s[1:], name)
	return &s
}

func TestTenThousandStructures(t *testing.T) {
	s := survey("a1 a2 b1", "", "b2")
	s.Peers[0].Report.Replicas[0].Members[2].Lag = 7
	down := &s.Peers[0].Report.Replicas[0].Members[3]
	down.Down, down.Lag = true, 1000
	for i, p := range s.Peers {
		for n := range 10_000 {
			r := p.Report.Replicas[0]
			r.Group.Structure = *namedID(fmt.Sprint(n))
			p.Report.Replicas = append(p.Report.Replicas, r)
		}
		data, err := p.Report.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := DecodeReport(data[:100]); err == nil {
			t.Errorf("truncated report: %v", err)
		}
		s.Peers[i].Report, s.Peers[i].Err = DecodeReport(data)
	}
	c := Merge(s)
	for raw, want := range map[string][2]int{
		"": {10_001, 50}, "offset=9990": {10_001, 11}, "offset=20000": {10_001, 0}, "q=catalog": {1, 1}, "problems=1": {10_001, 50},
		"depends_on=A&limit=3": {10_001, 3}, "depends_on=b": {0, 0}, "node=b1&limit=0": {10_001, 0}, "node=c1": {0, 0},
		"q=" + strings.ToLower(namedID("9999").String()[:20]): {1, 1},
	} {
		q, err := ParseQuery(raw)
		if page := c.Select(q, namedID); err != nil || [2]int{page.Matched, len(page.Structures)} != want {
			t.Errorf("%q: %d of %d, want %v: %v", raw, len(page.Structures), page.Matched, want, err)
		}
	}
	if got := c.Select(Query{Text: "4", Limit: 1}, namedID).Structures[0]; got.ID != namedID("4").String() || got.Name != "4" || *got.Lag != 7 {
		t.Errorf("the first match of a name is %+v", got)
	}
	for i := range c.Structures {
		c.Structures[i].Name = "name"
	}
	for _, q := range []Query{{Limit: 2}, {Text: "Am", Limit: 2}} {
		if n := testing.AllocsPerRun(3, func() { c.Select(q, namedID) }); n > 100 || c.Select(q, namedID).Matched != 10_001 {
			t.Errorf("%+v: a page takes %v allocations", q, n)
		}
	}
}

func TestEventsAreBoundedAndShownOnce(t *testing.T) {
	var h History
	at := time.Unix(1000, 0)
	for i := range 2*maxEvents + 7 {
		at = at.Add(time.Second)
		h.Add(Event{At: at, Kind: "node down", Node: fmt.Sprint("a", i)})
	}
	for i := range 10_000 {
		h.Add(Event{At: at.Add(time.Second), Kind: "leader changed", Node: "b", Structure: fmt.Sprint(i)})
	}
	got := mergeEvents([]*Report{{Events: h.Events()}, {Events: h.Events()}})
	if len(got) != maxEvents || got[0].Count != 10_000 || !got[1].At.Equal(at) || !got[2].At.Before(at) {
		t.Errorf("%d events: %+v", len(got), got[:3])
	}
}

func TestConditionsAreBounded(t *testing.T) {
	many := slices.Repeat([]condition.Condition{{Kind: "no_quorum", Cause: strings.Repeat("€", maxCause)}}, 1000)
	got := Condense("a", append(many, condition.Condition{Kind: "disk_full"}))
	if len(got) != maxPerKind+1 || got[maxPerKind-1].More != 1000-maxPerKind || got[0].Cause != strings.Repeat("€", maxCause/3)+"…" {
		t.Errorf("%+v", got)
	}
}

func TestKeysOfAllReplicasAreNeeded(t *testing.T) {
	s := survey("a1 b1 c1", "", "")
	s.Catalog = id.Structure{9} // so the survey's structure is a user's
	want := func(text string) {
		t.Helper()
		if got := Merge(s).Keys.String(); !strings.HasPrefix(got, text) {
			t.Errorf("got %q, want %q", got, text)
		}
	}
	s.Peers[1].Report.Replicas[0].Keys = []uint32{2}
	want("the cluster needs key 2")
	s.Peers[2].Report.Replicas[0].Keys = []uint32{1, 2}
	want("the cluster needs key 1")
	for _, p := range s.Peers {
		p.Report.Replicas[0].Members = nil
	}
	s.Peers[0].Report.Cataloged = []id.Structure{s.Peers[0].Report.Replicas[0].Group.Structure}
	want("unknown, because 1 structure has no running replica")
}

func TestCatalogWithThreeVotersAsksForNoNodes(t *testing.T) {
	for _, test := range []struct {
		voters, waits    string
		isCatalog, shown bool
	}{
		{"a1 b1 c1", "3 of 5 desired voters: too few nodes", true, false},
		{"a1 b1 c1", "3 of 5 desired voters: too few nodes", false, true},
		{"a1 b1 c1", "no node can take its place", true, true},
		{"a1", "1 of 5 desired voters: too few nodes", true, true},
	} {
		s := survey(test.voters, "", "d1")
		if s.Peers[0].Report.Replicas[0].Waits = test.waits; !test.isCatalog {
			s.Catalog = id.Structure{1}
		}
		isShown := func(g Structure) bool { return g.Waits == test.waits }
		if got := Merge(s).Select(Query{Limit: 9}, namedID).Structures; slices.ContainsFunc(got, isShown) != test.shown {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}
