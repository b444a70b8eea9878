package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// exitScene has a word for each node: its data center, then V for a voter, L for a learner or N for NonVoting, and then + if it stops or
// x if it is down. The voters come first, and the first one leads.
type exitScene struct {
	*scene
	presence map[id.Node]api.Presence
}

func newExitScene(t *testing.T, seed uint64, layout string, opt grouplog.Options) exitScene {
	words, voters := strings.Fields(layout), strings.Count(layout, "V")
	opt.Voters = uint32(voters)
	s := exitScene{newScene(t, seed, len(words), voters, opt), map[id.Node]api.Presence{}}
	for i, word := range words {
		n := &s.nodes[i]
		n.DataCenter, n.Rack, n.NonVoting = word[:1], "", strings.Contains(word, "N")
		if strings.Contains(word, "L") {
			s.on[s.next], s.conf.Learners = n.ID, append(s.conf.Learners, uint64(s.next))
			s.next++
		}
		s.presence[n.ID] = api.Stays
		switch word[len(word)-1] {
		case '+':
			s.presence[n.ID] = api.Stops
		case 'x':
			s.presence[n.ID], s.dead[n.ID] = api.Down, true
		}
	}
	return s
}

// run applies the decisions, and returns the numbers of the voters' nodes.
func (s exitScene) run(change func(*View)) string {
	for range 10 {
		v := s.survey()
		v.Presence, v.ShutdownWaits = func(n id.Node) api.Presence { return s.presence[n] }, true
		v.MayMove, v.Unneeded, v.Insists = false, nil, func(id.Node) bool { return false }
		v.Complete = v.CaughtUp
		v.DownVoters = func(in func(string) bool) (down []id.Node) {
			for _, n := range s.nodes {
				if s.dead[n.ID] && in(n.DataCenter) {
					down = append(down, n.ID)
				}
			}
			return down
		}
		if change != nil {
			change(v)
		}
		d := v.Decide()
		for _, n := range d.Place {
			s.on[s.next], s.conf.Learners = n, append(s.conf.Learners, uint64(s.next))
			s.next++
		}
		if len(d.Change) > 0 {
			members := len(s.on)
			if s.change(v, d); d.Rescues && len(s.on) != members {
				s.fail("a rescue has removed a copy")
			}
		}
	}
	var numbers []int
	for _, n := range s.voterNodes() {
		numbers = append(numbers, 1+slices.IndexFunc(s.nodes, func(o Node) bool { return o.ID == n }))
	}
	slices.Sort(numbers)
	return strings.Trim(fmt.Sprint(numbers), "[]")
}

// insists has the node with that number accept the last resort.
func insists(number int) func(*View) {
	return func(v *View) { v.Insists = func(n id.Node) bool { return n == sceneNode(number) } }
}

// standsIn makes one node the new disk of another.
func standsIn(fresh, old int) func(*View) {
	return func(v *View) {
		v.NewDisk = func(down id.Node) (id.Node, bool) { return sceneNode(fresh), down == sceneNode(old) }
	}
}

func TestRescue(t *testing.T) {
	t.Parallel()
	twoSites := func(v *View) {
		v.Sites = map[id.Node]string{}
		for _, n := range v.Nodes {
			v.Sites[n.ID] = n.DataCenter
		}
	}
	primary := grouplog.Options{PreferredDataCenter: "a"}
	for _, c := range []struct {
		name, layout string
		opt          grouplog.Options
		change       func(*View)
		want         string
	}{
		{name: "a majority stays", layout: "aV aV aV+ a", want: "1 2 3"},
		{name: "one vote is enough", layout: "aV+ aV aV+ a", want: "1 2 4"},
		{name: "all voters stop", layout: "aV+ aV+ aV+ a a", want: "1 4 5"},
		{name: "five voters", layout: "aV aV aV+ aV+ aVx a", want: "1 2 3 4 6"},
		{name: "a voter that is down goes first", layout: "aV aVx aV+ a", want: "1 3 4"},
		{name: "a voter in the heir's data center keeps the spread", layout: "aV bV+ cV+ c", want: "1 2 4"},
		{name: "too few nodes stay", layout: "aV+ aV+ aV+ a a+", want: "1 2 3"},
		{name: "no heir stops, is down or is NonVoting", layout: "aV aV+ aV+ aL+ aLx aLN", want: "1 2 3"},
		{name: "nobody waits", layout: "aV aV+ aV+ a", change: func(v *View) { v.ShutdownWaits = false }, want: "1 2 3"},
		{name: "a single voter", layout: "aV+ a a", want: "1"},
		{name: "a copy goes before the spread", layout: "aV+ aV aV+ b aL a", want: "1 2 5"},
		{name: "without a copy, the spread decides", layout: "aV+ aV aV+ b a", want: "1 2 4"},
		{name: "a node that has refused comes last", layout: "aV+ aV aV+ b a", change: func(v *View) {
			v.Failures = map[id.Node]int{sceneNode(4): 1}
		}, want: "1 2 5"},
		{name: "pins hold", layout: "aV aV+ aV+ b", opt: grouplog.Options{PinnedDataCenters: []string{"a"}}, want: "1 2 3"},
		{name: "one data center stays one", layout: "aV+ aV+ aV+ b b", opt: grouplog.Options{DataCenters: 1, PreferredDataCenter: "a"}, want: "1 2 3"},
		{name: "another data center takes the place of one", layout: "aV+ bV cV+ d", opt: grouplog.Options{DataCenters: 3}, want: "1 2 4"},
		{name: "a standby site gains no vote", layout: "aV+ aV+ bV bL", opt: primary, change: twoSites, want: "1 2 3"},
		{name: "a standby site keeps its vote", layout: "aV aV+ bV+ b", opt: primary, change: twoSites, want: "1 2 4"},
		{name: "a better spread takes no vote to a node that stops", layout: "aV aV aV bL+ cL+", change: func(v *View) { v.MayMove = true }, want: "1 2 3"},
		{name: "a new disk that waits gets no vote", layout: "aV aV+ aVx aL", change: standsIn(4, 3), want: "1 2 3"},
		{name: "another new node does, although it has no copy", layout: "aV aV+ aVx aL a", change: standsIn(4, 3), want: "1 2 5"},
		{name: "a majority does not move into one site at once", layout: "aV+ bV+ cV cL", want: "1 2 3"},
		{name: "it does when a member insists", layout: "aV+ bV+ cV cL", change: insists(2), want: "1 3 4"},
		{name: "the stop of another group's member is no reason", layout: "aV+ bV+ cV cL a+", change: insists(5), want: "1 2 3"},
		{name: "a majority does not change its site at once", layout: "aV+ aV+ bV b", want: "1 2 3"},
		{name: "the tolerance of a site's loss goes before a copy", layout: "aV+ bV+ cV cL b", want: "1 3 5"},
		{name: "unless the copy takes too long", layout: "aV+ bV+ cV cL b", change: insists(1), want: "1 3 4"},
		{name: "a voter that is down counts for its site", layout: "aV bVx cV+ c", want: "1 2 4"},
		{name: "a site with a voter that is down gets no third of five", layout: "aV aVx bVx bV+ cV a", want: "1 3 4 5 6"},
		{name: "neither does balancing", layout: "aV aV aV aL+", change: func(v *View) { v.Move = Move{sceneNode(2), sceneNode(4)} }, want: "1 2 3"},
	} {
		for seed := range uint64(6) {
			s := newExitScene(t, seed, c.layout, c.opt)
			if got := s.run(c.change); got != c.want {
				t.Errorf("%s, seed %d: the voters are on nodes %s, want %s", c.name, seed, got, c.want)
			}
		}
	}
}

func TestCopiesOfARescueThatMovesNoVote(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, layout string
		opt          grouplog.Options
		before       Prospect
		learners     int
		lags         bool // at first, the learners lack the last entry
	}{
		{name: "the heirs of a last resort", layout: "aV+ bV+ cV+ c c", before: CanVote, learners: 2},
		{name: "too few nodes stay", layout: "aV+ aV+ aV+ a a+", before: CanCopy, learners: 1},
		{name: "one copy is enough", layout: "aV+ aV+ aV+ aV+ aV+ aL a", learners: 1},
		{name: "a copy lacks the last entry", layout: "aV+ aV+ aV+ aL", lags: true, before: CopyInFlight, learners: 1},
		{name: "a voter stays", layout: "aV+ aV+ aV+ aV+ aV a"},
		{name: "a NonVoting node's copy does not count", layout: "aV+ aV+ aV+ aLN a", before: CanCopy, learners: 2},
		{name: "pins hold", layout: "aV+ aV+ aV+ b", opt: grouplog.Options{PinnedDataCenters: []string{"a"}}},
		{name: "a single voter", layout: "aV+ a"},
	} {
		s := newExitScene(t, 0, c.layout, c.opt)
		v := s.survey()
		v.Presence = func(n id.Node) api.Presence { return s.presence[n] }
		if !c.lags {
			v.Complete = v.CaughtUp
		}
		if got := v.Prospect(); got != c.before {
			t.Errorf("%s: the prospect is %d, want %d", c.name, got, c.before)
		}
		voters := slices.Clone(s.conf.Voters)
		s.run(func(v *View) { v.Misplaced = nil })
		if len(s.conf.Learners) != c.learners || !slices.Equal(s.conf.Voters, voters) {
			t.Errorf("%s: the membership is %v, want %d learners and the same voters", c.name, s.conf, c.learners)
		}
	}
}
