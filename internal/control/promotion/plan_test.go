package promotion

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/node/cluster/timeline"
	"github.com/copycat-replication/copycat/raftgroup"
)

func TestJudge(t *testing.T) {
	group := id.Group{Structure: id.Structure{1}, Incarnation: id.Incarnation{Birth: 5}}
	living := catalog.Record{Structure: group.Structure, Incarnation: group.Incarnation}
	voters := func(nodes ...byte) map[id.Replica]id.Node {
		all := map[id.Replica]id.Node{}
		for _, n := range nodes {
			all[id.Replica(n)] = id.Node{n}
		}
		return all
	}
	// Nodes 1 and 2 are lost.
	on := func(node byte, term, index uint64, change ...func(*raftgroup.Copy)) operator.Running {
		c := raftgroup.Copy{Group: group, Replica: id.Replica(node), LastTerm: term, LastIndex: index, Applied: index, Voters: voters(1, 2, 3)}
		for _, f := range change {
			f(&c)
		}
		return operator.Running{Copy: c, Node: id.Node{node}}
	}
	type copies = []operator.Running
	here := func(c *raftgroup.Copy) { c.Voters = voters(1, 3, 4) }
	joint := func(c *raftgroup.Copy) { c.Voters, c.Outgoing = voters(1, 3, 4), voters(1, 2, 3) }
	stopped := func(c *raftgroup.Copy) { c.Unfit = "it has stopped" }
	corrupt := func(c *raftgroup.Copy) { c.Unfit, c.Corrupt = "it is corrupt", true }
	rebuilt := func(c *raftgroup.Copy) { c.Group.Incarnation.Recovery, c.Voters = 7, voters(4) }
	alone := func(c *raftgroup.Copy) { c.Voters, c.Leads = voters(4), c.Replica == 4 }
	partial := func(c *raftgroup.Copy) { c.Partial = true }
	all := timeline.Promotion{Number: catalog.FirstTimeline + 2, All: true}
	for name, c := range map[string]struct {
		evidence
		force bool
		want  nodestatus.Action
		from  byte
	}{
		"a learner with more":    {evidence{record: living, copies: copies{on(3, 2, 10), on(4, 2, 11)}}, false, nodestatus.ActionRebuild, 4},
		"the term comes first":   {evidence{record: living, copies: copies{on(3, 2, 20), on(4, 3, 11)}}, false, nodestatus.ActionRebuild, 4},
		"the only voter":         {evidence{record: living, promotion: all, copies: copies{on(3, 2, 10, alone), on(4, 2, 10, alone)}}, false, nodestatus.ActionRebuild, 4},
		"no record yet":          {evidence{copies: copies{on(3, 2, 10)}}, false, nodestatus.ActionRebuild, 3},
		"a majority here":        {evidence{record: living, copies: copies{on(3, 2, 10, here), on(4, 2, 10, here)}}, false, nodestatus.ActionKeep, 3},
		"an outdated majority":   {evidence{record: living, copies: copies{on(3, 2, 10), on(4, 2, 5, here)}}, false, nodestatus.ActionRebuild, 3},
		"half of a joint one":    {evidence{record: living, copies: copies{on(3, 2, 10, joint), on(4, 2, 10, joint)}}, false, nodestatus.ActionRebuild, 3},
		"rebuilt already":        {evidence{record: living, copies: copies{on(3, 9, 99), on(4, 2, 10, rebuilt)}}, false, nodestatus.ActionKeep, 4},
		"rebuilt elsewhere":      {evidence{record: living, copies: copies{on(3, 2, 10)}, rumored: []id.Incarnation{{Birth: 5, Recovery: 7}}}, false, nodestatus.ActionNoCopy, 3},
		"a better one stopped":   {evidence{record: living, copies: copies{on(3, 2, 11, stopped), on(4, 2, 10)}}, false, nodestatus.ActionNoCopy, 4},
		"a lesser one stopped":   {evidence{record: living, copies: copies{on(3, 2, 9, stopped), on(4, 2, 10)}}, false, nodestatus.ActionRebuild, 4},
		"a corrupt voter":        {evidence{record: living, copies: copies{on(3, 0, 0, corrupt), on(4, 2, 10)}}, false, nodestatus.ActionNoCopy, 4},
		"a corrupt voter, force": {evidence{record: living, copies: copies{on(3, 0, 0, corrupt), on(4, 2, 10)}}, true, nodestatus.ActionRebuild, 4},
		"partial":                {evidence{record: living, copies: copies{on(4, 2, 10, partial)}}, false, nodestatus.ActionNoCopy, 4},
		"partial, force":         {evidence{record: living, copies: copies{on(4, 2, 10, partial)}}, true, nodestatus.ActionRebuild, 4},
		"partial, but ahead":     {evidence{record: living, copies: copies{on(3, 2, 9), on(4, 2, 10, partial)}}, false, nodestatus.ActionRebuild, 4},
		"partial, just created":  {evidence{record: living, uncopied: true, copies: copies{on(4, 2, 1, partial)}}, false, nodestatus.ActionNoCopy, 4},
		"no copy, force":         {evidence{record: living}, true, nodestatus.ActionNoCopy, 0},
		"deleted":                {evidence{record: catalog.Record{Incarnation: group.Incarnation, Deleted: 6}, copies: copies{on(3, 2, 10)}}, true, "", 0},
		"created again":          {evidence{record: catalog.Record{Incarnation: id.Incarnation{Birth: 8}}, copies: copies{on(3, 2, 10)}}, true, nodestatus.ActionNoCopy, 0},
	} {
		v := judge(c.evidence, "b", c.force)
		var from byte
		if len(v.usable) > 0 {
			from = v.usable[0].Node[0]
		}
		if v.action != c.want || from != c.from {
			t.Errorf("%s: %q from node %d (%s), want %q from %d", name, v.action, from, v.note, c.want, c.from)
		}
	}
}

func TestOnlyTheHighestBallotGivesOrders(t *testing.T) {
	low, high := ballot{1, id.Node{2}}, ballot{2, id.Node{1}}
	s := &Service{promised: high}
	if err := s.survey(low, nil).err; !errors.Is(err, errSuperseded) {
		t.Errorf("a survey under a lower ballot returns %v", err)
	}
	for _, b := range []ballot{{}, low, {3, id.Node{1}}} { // the last one has not surveyed
		if err := s.obey(t.Context(), b, new(orders)); !errors.Is(err, errSuperseded) {
			t.Errorf("orders under %v return %v", b, err)
		}
	}
	if err := s.obey(t.Context(), high, new(orders)); err != nil {
		t.Error(err)
	}
}

// Programs create structures as soon as the catalog is rebuilt, so a later survey sees creations at every step.
func TestCreationDuringThePromotionIsLeftAlone(t *testing.T) {
	t.Parallel()
	promotion := timeline.Promotion{Number: catalog.FirstTimeline + 53}
	judgeBirth := func(birth uint64, started, force bool) nodestatus.Action {
		record := catalog.Record{Structure: id.Structure{1}, Incarnation: id.Incarnation{Birth: birth}}
		e := evidence{structure: record.Structure, record: record, uncopied: true, promotion: promotion}
		if started {
			first := operator.Running{Node: id.Node{1}}
			first.Group = record.Group()
			first.Replica = 1
			first.Voters = map[id.Replica]id.Node{1: {1}, 2: {2}, 3: {3}}
			e.copies = []operator.Running{first}
			e.record = catalog.Record{} // the survey of the catalog came first
		}
		return judge(e, "b", force).action
	}
	const before, during = 7, 53<<32 + 69
	for _, started := range []bool{false, true} {
		for _, force := range []bool{false, true} {
			if got := judgeBirth(before, started, force); got != nodestatus.ActionRebuild {
				t.Errorf("started %t, force %t: a creation before the promotion gets %q", started, force, got)
			}
			if got := judgeBirth(during, started, force); got != "" {
				t.Errorf("started %t, force %t: a creation during the promotion gets %q", started, force, got)
			}
		}
	}
}
