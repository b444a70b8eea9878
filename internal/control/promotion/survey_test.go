package promotion

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/node/cluster/timeline"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Timelines, in their order.
const earlier, latest, drawn = catalog.FirstTimeline + 2, catalog.FirstTimeline + 4, catalog.FirstTimeline + 8

func censusOf(o gossip.Node, a answer) census {
	return census{nodes: []gossip.Node{o}, answers: map[id.Node]answer{o.ID: a}, history: a.Timeline.History}
}

func TestChooseTimeline(t *testing.T) {
	t.Parallel()
	type scene struct {
		standing
		catalog           verdict
		there             []gossip.Node
		client, isPrimary bool
	}
	quorum := func(s *scene) { s.catalog.action = nodestatus.ActionKeep }
	interrupted := func(s *scene) {
		s.History, s.Continues.Number, s.catalog.current.Group.Incarnation.Recovery = timeline.History{earlier}, latest, latest
	}
	type promotion = timeline.Promotion
	type history = timeline.History
	for name, c := range map[string]struct {
		change  func(*scene)
		want    promotion
		history history
	}{
		"the standby":              {func(*scene) {}, promotion{Number: drawn}, history{drawn}},
		"the second site by name":  {func(s *scene) { s.there[0].DataCenter = "a" }, promotion{Number: drawn + 1}, history{drawn + 1}},
		"the primary":              {func(s *scene) { s.isPrimary = true }, promotion{Number: drawn, All: true}, history{drawn}},
		"a standby with a quorum":  {quorum, promotion{Number: drawn, All: true}, history{drawn}},
		"only clients elsewhere":   {func(s *scene) { quorum(s); s.there[0].NonVoting = true }, promotion{}, nil},
		"the other site is gone":   {func(s *scene) { s.there, s.isPrimary = nil, true }, promotion{Number: drawn}, history{drawn}},
		"no catalog":               {func(s *scene) { s.catalog.current = nil }, promotion{}, nil},
		"after an interruption":    {interrupted, promotion{Number: latest}, history{earlier, latest}},
		"the catalog is not built": {func(s *scene) { interrupted(s); s.catalog.current.Group.Incarnation.Recovery = earlier }, promotion{Number: drawn}, history{earlier, drawn}},
		"a later one is known":     {func(s *scene) { interrupted(s); s.Highest = latest + 1 }, promotion{Number: drawn}, history{earlier, drawn}},
		"a later one was entered":  {func(s *scene) { interrupted(s); s.History = history{latest + 1} }, promotion{Number: drawn}, history{latest + 1, drawn}},
	} {
		s := scene{standing: standing{Known: true}, catalog: verdict{current: new(operator.Running)}, there: []gossip.Node{{DataCenter: "c"}}}
		c.change(&s)
		surveyed := censusOf(gossip.Node{NonVoting: s.client}, answer{Timeline: s.standing})
		got, history := surveyed.chooseTimeline([]verdict{s.catalog}, s.there, "b", s.isPrimary, func(_ uint32, isSecondSite bool) uint32 {
			if isSecondSite {
				return drawn + 1
			}
			return drawn
		})
		if got != c.want || !slices.Equal(history, c.history) {
			t.Errorf("%s: got %+v after %v, want %+v after %v", name, got, history, c.want, c.history)
		}
	}
}

func TestOneNodeSufficesToContinue(t *testing.T) {
	t.Parallel()
	surveyed := censusOf(gossip.Node{}, answer{Timeline: standing{Continues: timeline.Promotion{Number: latest}}})
	for other := range byte(100) {
		surveyed.answers[id.Node{1, other}] = answer{}
	}
	if p, _ := surveyed.continued(id.Incarnation{Recovery: latest}); p.Number != latest {
		t.Errorf("got %+v", p)
	}
}

func TestCopiesOfANodeThatMissedAPromotion(t *testing.T) {
	t.Parallel()
	type scene struct {
		standing
		record   catalog.Record
		held     operator.Running
		canJudge bool
	}
	for name, c := range map[string]struct {
		change    func(*scene)
		abandoned bool
	}{
		"the catalog names another":     {func(*scene) {}, true},
		"the catalog names it":          {func(s *scene) { s.record.Incarnation = s.held.Group.Incarnation }, false},
		"the catalog is outdated":       {func(s *scene) { s.canJudge = false }, false},
		"it has followed":               {func(s *scene) { s.History = timeline.History{latest} }, false},
		"it has taken part":             {func(s *scene) { s.Joined = latest }, false},
		"no record":                     {func(s *scene) { s.record.Deleted = 9 }, true},
		"homebound":                     {func(s *scene) { s.held.Options.Voters = 1 }, true},
		"homebound, and a name is free": {func(s *scene) { s.held.Options.Voters, s.record.Deleted = 1, 9 }, false},
	} {
		s := scene{standing: standing{Known: true}, record: catalog.Record{Incarnation: id.Incarnation{Birth: 5, Recovery: latest}}, canJudge: true}
		s.held.Group.Incarnation.Birth = 5
		c.change(&s)
		surveyed := censusOf(gossip.Node{}, answer{Timeline: s.standing})
		surveyed.history = timeline.History{latest}
		if e := surveyed.gather(s.record, []operator.Running{s.held}, nil, s.canJudge); len(e.abandoned)+len(e.copies) != 1 || (len(e.abandoned) == 1) != c.abandoned {
			t.Errorf("%s: %d copies are abandoned and %d stay", name, len(e.abandoned), len(e.copies))
		}
	}
}

func TestRumorsOfAbandonedTimelinesDoNotCount(t *testing.T) {
	t.Parallel()
	surveyed := census{history: timeline.History{latest}}
	rumors := []id.Incarnation{{Recovery: 1}, {Recovery: earlier}, {Recovery: latest}}
	if e := surveyed.gather(catalog.Record{}, nil, rumors, true); !slices.Equal(e.rumored, []id.Incarnation{rumors[0], rumors[2]}) {
		t.Errorf("got %v", e.rumored)
	}
	if e := surveyed.gather(catalog.Record{Structure: catalog.ID}, nil, nil, true); len(e.rumored) != 1 || e.rumored[0].Recovery != latest {
		t.Errorf("the latest timeline implies a catalog, but got %v", e.rumored)
	}
}

// A structure that was never copied begins empty, so a wrong proof loses data without Force.
func TestNeverCopied(t *testing.T) {
	t.Parallel()
	here := id.Node{3}
	type members = map[id.Replica]id.Node
	type scene struct {
		answer
		record         catalog.Record
		client, silent bool
	}
	deferred := func(s *scene) {
		s.record.Members[3] = here
		s.record.Token = api.Token{8: 0xba, 0x53, 0x57, 0xad, 0x6b, 0xc2, 0xba, 0xef} // the catalog's seal of this record
	}
	prepared := func(s *scene) { s.record.Members[2], s.Prepared = here, []api.Token{s.record.Token} }
	for name, c := range map[string]struct {
		change func(*scene)
		want   bool
	}{
		"it began elsewhere":           {func(*scene) {}, true},
		"a node is silent":             {func(s *scene) { s.silent = true }, false},
		"deleted":                      {func(s *scene) { s.record.Deleted = 9 }, false},
		"rebuilt":                      {func(s *scene) { s.record.Incarnation.Recovery = 1 }, false},
		"restored":                     {func(s *scene) { s.record.Members = members{1: {1}} }, false},
		"its voters have changed":      {func(s *scene) { s.record.Hint = members{1: {1}} }, false},
		"the node came later":          {func(s *scene) { s.PairedSince = 6 }, false},
		"the node does not know since": {func(s *scene) { s.PairedSince = 0 }, false},
		"a client came later":          {func(s *scene) { s.PairedSince, s.client = 6, true }, true},
		"a first voter has started":    {func(s *scene) { s.record.Members[2] = here }, false},
		"a first voter is prepared":    {prepared, true},
		"and still a voter":            {func(s *scene) { prepared(s); s.record.Hint = members{2: here} }, true},
		"but was replaced":             {func(s *scene) { prepared(s); s.record.Hint = members{2: {7}} }, false},
		"but has not answered":         {func(s *scene) { prepared(s); s.Timeline.Known = false }, false},
		"a deferred voter":             {deferred, true},
		"which it has claimed":         {func(s *scene) { deferred(s); s.Claims = []uint64{5} }, false},
	} {
		s := scene{
			answer: answer{Timeline: standing{Known: true}, PairedSince: 4},
			record: catalog.Record{Incarnation: id.Incarnation{Birth: 5}, Members: members{1: {1}, 2: {2}, 3: {4}}},
		}
		c.change(&s)
		surveyed := censusOf(gossip.Node{ID: here, NonVoting: s.client}, s.answer)
		if got := surveyed.neverCopied(s.record, s.silent, func(n id.Node) bool { return n != here }); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
