package operator

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
)

// TestMajorityGoesBeforeTheLongerLog asks for a rebuilding with directories of
// which a later one has more of the log. Whose log is longer does not matter when
// they are a majority together; and who are the voters, the longer log tells.
func TestMajorityGoesBeforeTheLongerLog(t *testing.T) {
	t.Parallel()
	survivor := func(self id.Replica, last uint64, voters ...id.Replica) Survivor {
		g := Group{Phase: raftgroup.PhaseStarted, Last: last, LastTerm: 1, self: self}
		g.view.Voters = make(map[id.Replica]id.Node)
		for _, v := range voters {
			g.view.Voters[v] = id.Node{byte(v)}
		}
		return Survivor{Dir: "/dir", Group: g}
	}
	// The founder, whose old log is cold: of the members only those of the birth are known.
	founder := survivor(1, 5, 1)
	founder.Group.Replica, founder.Group.Members, founder.Group.Incomplete = 1, []Member{{Replica: 1, Voter: true}}, errCold.Error()
	founder.Group.readErr = errCold
	cold := survivor(1, 5, 1, 2, 3)
	cold.Group.Incomplete = errCold.Error()
	cold.Group.readErr = errCold
	longer, setAside, shorter := survivor(2, 6, 1, 2, 3), survivor(2, 0, 1, 2, 3), survivor(2, 4, 1, 2, 3)
	longer.Unfit, shorter.Unfit = "its snapshot cannot be read", "its snapshot cannot be read"
	setAside.Unfit, setAside.Group.LastTerm, setAside.Group.Commit = "quarantined", 0, 6
	laterLife, withoutCold := survivor(2, 3, 2), survivor(2, 6, 1, 2, 3)
	laterLife.Unfit, laterLife.Group.key.Incarnation.Recovery = errColdMissing.Error(), 1
	withoutCold.Unfit = errColdMissing.Error()
	laterLife.unfit, withoutCold.unfit = errColdMissing, errColdMissing
	for _, c := range []struct {
		name      string
		survivors []Survivor
		want      string // in the refusal
	}{
		{"a majority, the second has more", []Survivor{survivor(1, 4, 1, 2, 3), survivor(2, 5, 1, 2, 3)}, "start their nodes"},
		{"a majority, the first has more", []Survivor{survivor(1, 5, 1, 2, 3), survivor(2, 4, 1, 2, 3)}, "start their nodes"},
		{"no majority, the second has more", []Survivor{survivor(1, 4, 1, 2, 3, 4, 5), survivor(2, 5, 1, 2, 3, 4, 5)}, "more of the log"},
		{"a majority of what the second knows is past", []Survivor{survivor(1, 4, 1, 2, 3), survivor(2, 5, 2, 7, 8)}, "more of the log"},
		{"no majority, the first has more", []Survivor{survivor(1, 5, 1, 2, 3)}, ""},
		{"a majority, the old log of one is cold", []Survivor{cold, survivor(2, 4, 1, 2, 3)}, "start their nodes"},
		{"the second has more, and is unfit", []Survivor{survivor(1, 5, 1, 2, 3), longer}, "had more of the log"},
		{"the second knows of more, and is quarantined", []Survivor{survivor(1, 5, 1, 2, 3), setAside}, "had more of the log"},
		{"the second has less, and is unfit", []Survivor{survivor(1, 5, 1, 2, 3), shorter}, ""},
		{"the second is of a later incarnation, and unfit", []Survivor{survivor(1, 5, 1, 2, 3), laterLife}, "had more of the log"},
		{"the second lacks old entries", []Survivor{survivor(1, 5, 1, 2, 3), withoutCold}, "start its node"},
		{"the first lacks old entries", []Survivor{withoutCold, survivor(1, 5, 1, 2, 3)}, "cold store is missing"},
		{"perhaps no majority", []Survivor{founder}, ""},
		{"perhaps no majority, the second has more", []Survivor{survivor(2, 4, 1, 2, 3), founder}, "more of the log"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			whole := Case{Survivors: c.survivors}
			whole.findMissing()
			err := whole.Check(Overrule{})
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%v, wanted %q", err, c.want)
			}
		})
	}
	beside := Case{Survivors: []Survivor{founder}, Running: []string{id.Node{2}.String()}}
	if err := beside.Check(Overrule{}); err == nil || !strings.Contains(err.Error(), "there is a majority") {
		t.Errorf("perhaps a majority, with a node that runs: %v", err)
	}
}

// TestOnlyVoterWithALearner: the directory of an only voter may be an old copy. Started as it is, it would lead a term
// again of which its learner has other entries. And where the group is rebuilt from the learner instead, it
// goes on committing until it hears of that.
func TestOnlyVoterWithALearner(t *testing.T) {
	t.Parallel()
	survivor := func(self id.Replica, last uint64) Survivor {
		g := Group{Phase: raftgroup.PhaseStarted, Last: last, LastTerm: 1, Replica: uint64(self), self: self}
		g.Members = []Member{{Replica: 1, Voter: true}, {Replica: 2, NodeID: "two"}}
		g.view.Voters = map[id.Replica]id.Node{1: {1}}
		return Survivor{Dir: "/dir", Group: g}
	}
	voter, cold := survivor(1, 5), survivor(1, 5)
	cold.Group.Incomplete = errCold.Error()
	cold.Group.readErr = errCold
	founder, knowsOnlyIt := survivor(1, 5), survivor(2, 5)
	founder.Group.view.Voters = map[id.Replica]id.Node{1: {1}, 2: {2}, 3: {3}, 4: {4}, 5: {5}}
	knowsOnlyIt.Group.Incomplete = errCold.Error()
	knowsOnlyIt.Group.readErr = errCold
	for name, c := range map[string]struct {
		Case
		want string // in the refusal
	}{
		"the voter":                            {Case{Survivors: []Survivor{voter}}, ""},
		"the voter, then the learner":          {Case{Survivors: []Survivor{voter, survivor(2, 5)}}, ""},
		"the learner, then the voter":          {Case{Survivors: []Survivor{survivor(2, 5), voter}}, "has its only voter"},
		"the learner, then a cold voter":       {Case{Survivors: []Survivor{survivor(2, 5), cold}}, "has its only voter"},
		"a cold log, then the founder of five": {Case{Survivors: []Survivor{knowsOnlyIt, founder}}, ""},
		"a learner that has more":              {Case{Survivors: []Survivor{survivor(2, 6), voter}}, ""},
		"the voter, its learner runs":          {Case{Survivors: []Survivor{voter}, Running: []string{"two"}}, "an old copy"},
	} {
		if err := c.Check(Overrule{}); c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, wanted %q", name, err, c.want)
		}
	}
}

// TestTwoReplicasInADirectory: the log of a replica that was removed may still be there, beside its
// successor's. The group is rebuilt from one: that which has more.
func TestTwoReplicasInADirectory(t *testing.T) {
	t.Parallel()
	older := Group{Phase: raftgroup.PhaseStarted, Last: 5, Local: 1, Replica: 3}
	for _, c := range []struct {
		last       uint64
		incomplete string
		newerIsFit bool
	}{{9, "", true}, {5, "", true}, {2, "", false}, {0, "", false}, {9, "damaged", false}} {
		newer := Group{Phase: raftgroup.PhaseStarted, Last: c.last, Incomplete: c.incomplete, Local: 2, Replica: 4}
		both := []Group{older, newer}
		if a, b := unfit(older, both), unfit(newer, both); (a != nil) != c.newerIsFit || (b == nil) != c.newerIsFit {
			t.Errorf("%+v: the older one: %q; the newer one: %q", c, a, b)
		}
	}
	// A second run must not make a still later life of the one that the first has passed over.
	rebuilt := Group{Phase: raftgroup.PhaseStarted, Last: 9, Local: 2, Replica: 5}
	rebuilt.key.Incarnation.Recovery = 1
	both := []Group{older, rebuilt}
	if a, b := unfit(older, both), unfit(rebuilt, both); a == nil || b != nil {
		t.Errorf("the one left over: %q; the recovered one: %q", a, b)
	}
}
