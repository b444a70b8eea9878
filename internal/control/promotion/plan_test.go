package promotion

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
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
	some := timeline.Promotion{Number: all.Number}
	pinned := func(c *raftgroup.Copy) { c.Options.PinnedDataCenters = []string{"a"} }
	oneVoter := func(c *raftgroup.Copy) { c.Options.Voters = 1 }
	empty := func(c *raftgroup.Copy) { c.Unfit, c.Empty = "it is empty", true }
	leads := func(c *raftgroup.Copy) { c.Leads = true }
	leaving := func(c *raftgroup.Copy) { c.Outgoing = voters(1, 2, 3) }
	rebuiltOnce := func(c *raftgroup.Copy) { c.Group.Incarnation.Recovery = 7 }
	older := func(c *raftgroup.Copy) { c.Group.Incarnation.Birth = 4 }
	otherReplica := func(c *raftgroup.Copy) { c.Replica = 9 }
	otherNode := func(c *raftgroup.Copy) { c.Replica = 3 }
	confined, afterAGap := living, living
	confined.Options.DataCenters, afterAGap.Incarnation.Birth = 1, 1<<40
	later := id.Incarnation{Birth: 1 << 40, Recovery: all.Number}
	recovered := func(c *raftgroup.Copy) { c.Group.Incarnation = later }
	const rebuild, keep, noCopy = nodestatus.ActionRebuild, nodestatus.ActionKeep, nodestatus.ActionNoCopy
	for name, c := range map[string]struct {
		evidence
		force bool
		want  nodestatus.Action
		from  byte
	}{
		"a learner with more":    {evidence{record: living, copies: copies{on(3, 2, 10), on(4, 2, 11)}}, false, rebuild, 4},
		"the term comes first":   {evidence{record: living, copies: copies{on(3, 2, 20), on(4, 3, 11)}}, false, rebuild, 4},
		"the only voter":         {evidence{record: living, promotion: all, copies: copies{on(3, 2, 10, alone), on(4, 2, 10, alone)}}, false, rebuild, 4},
		"it, and a longer log":   {evidence{record: living, promotion: all, copies: copies{on(3, 2, 11, alone), on(4, 2, 10, alone)}}, false, rebuild, 4},
		"no record yet":          {evidence{copies: copies{on(3, 2, 10)}}, false, rebuild, 3},
		"a majority here":        {evidence{record: living, copies: copies{on(3, 2, 10, here), on(4, 2, 10, here)}}, false, keep, 3},
		"an outdated majority":   {evidence{record: living, copies: copies{on(3, 2, 10), on(4, 2, 5, here)}}, false, rebuild, 3},
		"half of a joint one":    {evidence{record: living, copies: copies{on(3, 2, 10, joint), on(4, 2, 10, joint)}}, false, rebuild, 3},
		"rebuilt already":        {evidence{record: living, copies: copies{on(3, 9, 99), on(4, 2, 10, rebuilt)}}, false, keep, 4},
		"rebuilt elsewhere":      {evidence{record: living, copies: copies{on(3, 2, 10)}, rumored: []id.Incarnation{{Birth: 5, Recovery: 7}}}, false, noCopy, 3},
		"a better one stopped":   {evidence{record: living, copies: copies{on(3, 2, 11, stopped), on(4, 2, 10)}}, false, noCopy, 4},
		"a lesser one stopped":   {evidence{record: living, copies: copies{on(3, 2, 9, stopped), on(4, 2, 10)}}, false, rebuild, 4},
		"a corrupt voter":        {evidence{record: living, copies: copies{on(3, 0, 0, corrupt), on(4, 2, 10)}}, false, noCopy, 4},
		"a corrupt voter, force": {evidence{record: living, copies: copies{on(3, 0, 0, corrupt), on(4, 2, 10)}}, true, rebuild, 4},
		"partial":                {evidence{record: living, copies: copies{on(4, 2, 10, partial)}}, false, noCopy, 4},
		"partial, force":         {evidence{record: living, copies: copies{on(4, 2, 10, partial)}}, true, rebuild, 4},
		"partial, but ahead":     {evidence{record: living, copies: copies{on(3, 2, 9), on(4, 2, 10, partial)}}, false, rebuild, 4},
		"partial, just created":  {evidence{record: living, uncopied: true, copies: copies{on(4, 2, 1, partial)}}, false, noCopy, 4},
		"no copy, force":         {evidence{record: living}, true, noCopy, 0},
		"the best comes first":   {evidence{record: living, copies: copies{on(3, 2, 11), on(4, 2, 10)}}, false, rebuild, 3},
		"a leader with peers":    {evidence{record: living, promotion: all, copies: copies{on(4, 2, 10), on(3, 2, 10, leads)}}, false, rebuild, 4},
		"a leader in a change":   {evidence{record: living, promotion: all, copies: copies{on(3, 2, 10), on(4, 2, 10, alone, leaving)}}, false, rebuild, 3},
		"an outdated quorum":     {evidence{record: living, copies: copies{on(3, 2, 10, leads)}, rumored: []id.Incarnation{{Birth: 5, Recovery: 7}}}, false, noCopy, 3},
		"a voter's new replica":  {evidence{record: living, copies: copies{on(3, 2, 10, here, otherReplica), on(4, 2, 10, here)}}, false, rebuild, 3},
		"a voter's copied disk":  {evidence{record: living, copies: copies{on(5, 2, 10, here, otherNode), on(4, 2, 10, here)}}, false, rebuild, 5},
		"a corrupt learner":      {evidence{record: living, copies: copies{on(4, 0, 0, corrupt), on(3, 2, 10)}}, false, rebuild, 3},
		"corrupt, and replaced":  {evidence{record: living, copies: copies{on(3, 0, 0, corrupt), on(4, 2, 10, rebuiltOnce)}}, false, rebuild, 4},
		"only a stopped copy":    {evidence{record: living, promotion: some, copies: copies{on(3, 2, 10, stopped)}}, true, noCopy, 0},
		"pinned, with a quorum":  {evidence{record: living, promotion: all, copies: copies{on(3, 2, 10, pinned, leads)}}, false, keep, 3},
		"pinned":                 {evidence{record: living, copies: copies{on(3, 2, 10, pinned)}}, true, nodestatus.ActionNoStandby, 3},
		"one voter, a learner":   {evidence{record: living, copies: copies{on(4, 2, 10, oneVoter)}}, false, rebuild, 4},
		"an empty first voter":   {evidence{record: living, promotion: some, copies: copies{on(3, 0, 0, empty)}}, false, rebuild, 0},
		"an empty learner":       {evidence{record: living, promotion: some, copies: copies{on(4, 0, 0, empty)}}, false, noCopy, 0},
		"uncopied, no timeline":  {evidence{record: living, uncopied: true}, false, noCopy, 0},
		"uncopied and confined":  {evidence{record: confined, promotion: some, uncopied: true}, false, noCopy, 0},
		"no catalog":             {evidence{structure: catalog.ID, promotion: some, uncopied: true}, true, noCopy, 0},
		"from before a recovery": {evidence{record: afterAGap, copies: copies{on(3, 2, 10, older)}}, true, noCopy, 0},
		"new, and rebuilt since": {evidence{promotion: some, copies: copies{on(3, 2, 10, recovered)}}, false, rebuild, 3},
		"deleted":                {evidence{record: catalog.Record{Incarnation: group.Incarnation, Deleted: 6}, copies: copies{on(3, 2, 10)}}, true, "", 0},
		"created again":          {evidence{record: catalog.Record{Incarnation: id.Incarnation{Birth: 8}}, copies: copies{on(3, 2, 10)}}, true, noCopy, 0},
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

func TestStaleCopies(t *testing.T) {
	t.Parallel()
	const number = catalog.FirstTimeline + 2
	type life = id.Incarnation
	chosen, named := life{Birth: 5, Recovery: 3}, catalog.Record{Incarnation: life{Birth: 5}}
	for name, c := range map[string]struct {
		held          life
		record        catalog.Record
		structure     id.Structure
		number        uint32
		noCurrent     bool
		deleted, want bool
	}{
		"the chosen one":               {held: chosen, record: named, number: number},
		"what it was rebuilt from":     {held: life{Birth: 5}, record: named, want: true},
		"nothing usable replaces it":   {held: life{Birth: 5}, record: catalog.Record{Incarnation: chosen}, noCurrent: true},
		"an earlier creation":          {held: life{Birth: 4}},
		"a creation that is not named": {held: life{Birth: 6}, record: named, number: number, want: true},
		"the same without a timeline":  {held: life{Birth: 6}, record: named},
		"a creation in this timeline":  {held: life{Birth: 1 << 40}, record: named, number: number},
		"it knows of its deletion":     {held: life{Birth: 6}, record: named, number: number, deleted: true},
		"the catalog has deleted it":   {held: life{Birth: 4}, record: named, number: number},
		"another catalog":              {held: life{Birth: 6}, structure: catalog.ID, number: number},
	} {
		var held, current operator.Running
		held.Group.Incarnation, held.Deleted, current.Group.Incarnation = c.held, c.deleted, chosen
		v := verdict{evidence: evidence{structure: c.structure, record: c.record, copies: []operator.Running{held}, promotion: timeline.Promotion{Number: c.number}}}
		if !c.noCurrent {
			v.current = &current
		}
		if got := len(v.stale()) > 0; got != c.want {
			t.Errorf("%s: stale is %t", name, got)
		}
	}
}
