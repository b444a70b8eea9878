package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// A town with Plan.Regions has five or six data centers, and most of its structures list some of them for their voters.
// Three more things must hold for those structures:
//
//   - at every change of the voters: a vote that did not have to move costs no spread;
//   - within spreadBound: no vote could move to a data center that is listed earlier;
//   - in the end: each listed data center keeps its votes for stayTime.
const (
	regionGroups = 30 // the default of Plan.Groups
	// stayTime covers the longest wait before a move, twice.
	stayTime = 10 * time.Minute
)

// regionHappenings come on top of the happenings of any town.
var regionHappenings = []happening{
	{"data center lost", 15, (*town).losesCenter},
	{"data center cut off", 10, (*town).cutsCenter},
	{"data center keeps failing", 8, (*town).flapsCenter},
	{"options altered", 20, (*town).alters},
}

// listWatch is what the checks of the lists remember.
type listWatch struct {
	givenUp    map[id.Group][]id.Replica // by any leader
	restricted map[id.Group]time.Time    // when pins or a limit on the data centers were last seen
}

// withList adds a list to most options. Some lists name a data center that does not exist.
func (t *town) withList(o api.Options) api.Options {
	if t.chance(0.2) {
		return o
	}
	names := append(slices.Clone(t.centers), "nowhere")
	t.rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	o.VoterDataCenters = names[:1+t.rng.IntN(len(names))]
	if t.chance(0.15) {
		o.Voters = 5
	}
	if t.chance(0.1) {
		o.DataCenters = (o.Voters + 1) / 2
	}
	return o
}

// flapsCenter cuts a data center off several times, and brings it back for less or more than the grace period.
func (t *town) flapsCenter(p particulars) bool {
	center, at := t.centers[p.rng.IntN(len(t.centers))], time.Duration(0)
	for range 2 + p.rng.IntN(3) {
		lasts := between(p.rng, 20*time.Second, 2*graceTime)
		t.after(at, func() {
			if here := t.in(center); !t.over {
				t.last(lasts, t.sever(both(here, t.others(here))...))
			}
		})
		at += lasts + between(p.rng, 20*time.Second, 2*graceTime)
	}
	return true
}

func (n *node) placed() placement.Node {
	return placement.Node{ID: n.id, DataCenter: n.dc, Rack: n.rack, Capacity: 1}
}

// spreadOf measures voters wherever their nodes are or were.
func (t *town) spreadOf(voters []id.Node) placement.Spread {
	nodes := make([]placement.Node, len(voters))
	for i, v := range voters {
		nodes[i] = t.byID[v].placed()
	}
	return placement.SpreadOf(voters, nodes)
}

// checkMove compares two successive memberships of a group that has a list.
func (t *town) checkMove(before, now api.GroupStatus) {
	restricts := func(o api.Options) bool { return len(o.PinnedDataCenters) > 0 || o.DataCenters > 0 }
	if restricts(before.Options) || restricts(now.Options) {
		t.lists.restricted[now.Group] = t.now
	}
	hasMoved := len(before.Voters) == len(now.Voters) && !maps.Equal(before.Voters, now.Voters)
	// A change may commit after the options that caused it were altered.
	mayConcentrate := t.now.Sub(t.lists.restricted[now.Group]) < graceTime
	if len(now.Options.VoterDataCenters) == 0 || !hasMoved || mayConcentrate {
		return
	}
	for r, on := range before.Voters {
		_, stays := now.Voters[r]
		if hadToGo := t.byID[on].leaving || slices.Contains(t.lists.givenUp[now.Group], r); !stays && hadToGo {
			return
		}
	}
	t.life.ListMoves++
	was, is := t.spreadOf(slices.Collect(maps.Values(before.Voters))), t.spreadOf(slices.Collect(maps.Values(now.Voters)))
	if is.Compare(was) < 0 {
		t.broken("%s has moved a vote as of %d, from %s to %s", now.Group, now.Applied, was, is)
		t.tell(now.Group.Structure)
	}
}

// judgeList names a vote that could move to a data center that is listed earlier, at no cost in spread.
// It does not ask package placement for a plan, so it checks that package too.
func (t *town) judgeList(g standing, nodes []placement.Node, allowed, voters []id.Node) string {
	list := g.Options.VoterDataCenters
	centers := make(map[string]bool)
	for _, n := range nodes {
		centers[n.DataCenter] = true
	}
	if len(list) == 0 || len(centers) == 2 {
		return ""
	}
	if g.Options.DataCenters > 0 {
		return t.judgeConfinedList(g, nodes, voters)
	}
	rank := func(n id.Node) int { return slices.Index(append(slices.Clip(list), t.byID[n].dc), t.byID[n].dc) }
	votes := t.votesByCenter(voters)
	for i, from := range voters {
		if center := t.byID[from].dc; center == g.Options.PreferredDataCenter && votes[center] == 1 {
			continue
		}
		for _, to := range allowed {
			then := slices.Clone(voters)
			then[i] = to
			if rank(to) < rank(from) && !slices.Contains(voters, to) && t.spreadOf(then).Compare(t.spreadOf(voters)) >= 0 {
				return fmt.Sprintf("the list is %v, and the vote of node %d could be on node %d", list, t.byID[from].number, t.byID[to].number)
			}
		}
	}
	return ""
}

// judgeConfinedList is judgeList for voters that are limited to few data centers, which only several moves can change.
func (t *town) judgeConfinedList(g standing, nodes []placement.Node, voters []id.Node) string {
	opt := g.Options.Placement()
	opt.Voters = len(voters)
	planned := placement.Choose(g.Group.Structure, nodes, opt).Voters
	if t.spreadOf(planned).Compare(t.spreadOf(voters)) < 0 {
		return ""
	}
	has, wants := t.votesByCenter(voters), t.votesByCenter(planned)
	for _, center := range opt.VoterDataCenters {
		if wants[center] > 0 && has[center] == 0 {
			return fmt.Sprintf("the list is %v, and the votes are in %v instead of %v", opt.VoterDataCenters, has, wants)
		}
	}
	return ""
}

func (t *town) votesByCenter(voters []id.Node) map[string]int {
	votes := make(map[string]int)
	for _, v := range voters {
		votes[t.byID[v].dc]++
	}
	return votes
}

// listedVotes counts a structure's votes in each of its listed data centers.
func (t *town) listedVotes(st id.Structure) (listed []int) {
	g, _ := t.standingOf(st)
	votes := t.votesByCenter(slices.Collect(maps.Values(g.Voters)))
	for _, center := range g.Options.VoterDataCenters {
		listed = append(listed, votes[center])
	}
	return listed
}

// checkStay lets a tidy town stand, and checks that the listed data centers keep their votes.
func (t *town) checkStay() {
	settled := make(map[id.Structure][]int)
	for _, st := range t.watched() {
		if settled[st] = t.listedVotes(st); settled[st] != nil {
			t.life.Listed++
		}
	}
	for end := t.now.Add(stayTime); t.now.Before(end) && len(t.errs) == 0; {
		t.runUntil(t.now.Add(10*time.Second), nil)
		for _, st := range t.watched() {
			if got := t.listedVotes(st); !slices.Equal(got, settled[st]) {
				t.broken("the listed data centers of %s had %v votes, and have %v although nothing has happened", st, settled[st], got)
				t.tell(st)
			}
		}
	}
}
