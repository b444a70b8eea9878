package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// listScene has a node for each letter of centers, in the data center of that name. The first three vote.
func listScene(t *testing.T, seed uint64, centers, list string, opt grouplog.Options) *scene {
	opt.VoterDataCenters = strings.Split(list, "")
	s := newScene(t, seed, len(centers), 3, opt)
	for i := range s.nodes {
		s.nodes[i].DataCenter, s.nodes[i].Rack = centers[i:i+1], ""
	}
	return s
}

func (s *scene) centersOf(replicas []uint64) string {
	var centers []string
	for _, r := range replicas {
		i := slices.IndexFunc(s.nodes, func(n Node) bool { return n.ID == s.on[id.Replica(r)] })
		centers = append(centers, s.nodes[i].DataCenter)
	}
	slices.Sort(centers)
	return strings.Join(centers, "")
}

func (s *scene) expectVotersIn(want string) {
	s.t.Helper()
	if got := s.centersOf(s.conf.Voters); got != want {
		s.fail("voters in %s, want %s", got, want)
	}
}

func TestVotesMoveToTheList(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		centers, list, want string
		opt                 grouplog.Options
	}{
		"all three":                  {centers: "xyzabcd", list: "abcd", want: "abc"},
		"from a later listed one":    {centers: "abdc", list: "abcd", want: "abc"},
		"not at the cost of spread":  {centers: "abcaa", list: "a", want: "abc"},
		"the preferred one stays":    {centers: "xyzabc", list: "abc", want: "abx", opt: grouplog.Options{PreferredDataCenter: "x"}},
		"confined to one":            {centers: "xxxaaab", list: "a", want: "aaa", opt: grouplog.Options{DataCenters: 1}},
		"not in two data centers":    {centers: "abbaa", list: "ab", want: "abb"},
		"the last listed one yields": {centers: "abcx", list: "abc", want: "abx", opt: grouplog.Options{PreferredDataCenter: "x"}},
		"fewer voters":               {centers: "xyzab", list: "ba", want: "b", opt: grouplog.Options{Voters: 1}},
		"more voters":                {centers: "abcxyed", list: "abcde", want: "abcde", opt: grouplog.Options{Voters: 5}},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(12) {
				s := listScene(t, seed, c.centers, c.list, c.opt)
				s.settle()
				s.expectVotersIn(c.want)
			}
		})
	}
}

// A learner that has caught up would be quicker, but its vote would have to move again.
func TestNextListedDataCenterReplacesAVoter(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		centers, preferred, want string
	}{
		"the next one":                {centers: "acbxd", want: "acd"},
		"the preferred one keeps its": {centers: "acpxdp", preferred: "p", want: "acp"},
	} {
		t.Run(name, func(t *testing.T) {
			s := listScene(t, 1, c.centers, "abcd", grouplog.Options{PreferredDataCenter: c.preferred})
			s.on[4], s.conf.Learners, s.next, s.busy[s.nodes[3].ID] = s.nodes[3].ID, []uint64{4}, 5, true
			s.dead[s.nodes[2].ID], s.lost[3] = true, true
			for slices.Contains(s.conf.Voters, 3) {
				clear(s.slow)
				if !s.step() {
					s.fail("the voter is not replaced")
				}
			}
			s.expectVotersIn(c.want)
		})
	}
}

// The first three nodes vote, and all nodes in data center a are down.
func TestListDecidesTheMajorityDuringAnOutage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		centers, list, want string
		opt                 grouplog.Options
	}{
		"the lost vote":                     {centers: "bcaabc", list: "abc", want: "bbc"},
		"the lost vote, in the other order": {centers: "bcaabc", list: "acb", want: "bcc"},
		"the lost data center is unlisted":  {centers: "bcaabc", list: "cb", want: "bcc"},
		"a list that has changed meanwhile": {centers: "bbccaa", list: "cba", want: "bcc"},
		"the preferred one goes first":      {centers: "bcaabc", list: "abc", want: "bcc", opt: grouplog.Options{PreferredDataCenter: "c"}},
		"the preferred one is down":         {centers: "bcaabc", list: "abc", want: "bbc", opt: grouplog.Options{PreferredDataCenter: "a"}},
		"pins still restrict":               {centers: "bbbcca", list: "cba", want: "bbb", opt: grouplog.Options{PinnedDataCenters: []string{"a", "b"}}},
		"a stale name is no outage":         {centers: "bccb", list: "abc", want: "bcc"},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(12) {
				s := listScene(t, seed, c.centers, c.list, c.opt)
				for _, n := range s.nodes {
					s.dead[n.ID] = n.DataCenter == "a"
				}
				s.lost[3] = s.dead[s.on[3]]
				s.settle()
				s.expectVotersIn(c.want)
				if s.next > 5 {
					s.fail("more than one new replica was made")
				}
			}
		})
	}
}

func TestListHasNoEffectOnAPrimaryAndItsStandby(t *testing.T) {
	t.Parallel()
	s := listScene(t, 1, "bccba", "abc", grouplog.Options{})
	s.dead[s.nodes[4].ID] = true
	v := s.survey()
	v.Sites = map[id.Node]string{s.on[1]: "b", s.on[2]: "c", s.on[3]: "c", s.nodes[3].ID: "b"}
	if d := v.Decide(); !d.Settled() {
		t.Errorf("the former third site gives the list an effect: %+v", d)
	}
}

// If Raft left the joint configuration by itself, the demoted leader would step down and the group would wait for an election.
func TestSoleVoterDemotesItselfInAnExplicitJointChange(t *testing.T) {
	t.Parallel()
	s := listScene(t, 1, "xay", "a", grouplog.Options{Voters: 1, LearnersPerDataCenter: 1})
	s.on = map[id.Replica]id.Node{1: s.nodes[0].ID, 2: s.nodes[1].ID}
	s.conf.Voters, s.conf.Learners = []uint64{1}, []uint64{2}
	d := s.survey().Decide()
	if replaced(d)[1] != 2 || d.Change[1].GetType() != raftpb.ConfChangeAddLearnerNode || !d.StayJoint {
		t.Errorf("the leader's vote moves with %+v", d)
	}
}

func TestEachListedDataCenterWaitsByItself(t *testing.T) {
	t.Parallel()
	s := listScene(t, 1, "xycab", "abc", grouplog.Options{})
	v := s.survey()
	v.IsSteady = func(id.Node) bool { return false }
	if d := v.Decide(); !slices.Equal(d.Awaited, []string{"a", "b"}) || d.Settled() || len(d.Place) > 0 || !strings.Contains(d.Waits, "data center a") {
		t.Errorf("before the wait: %+v", d)
	}
	v.IsSteady = func(n id.Node) bool { return n == s.nodes[4].ID }
	if d := v.Decide(); !slices.Equal(d.Place, []id.Node{s.nodes[4].ID}) {
		t.Errorf("after the wait of b alone: %+v", d)
	}
}

func TestLeadersVoteMovesLast(t *testing.T) {
	t.Parallel()
	s := listScene(t, 1, "xyzab", "ab", grouplog.Options{})
	s.nodes = append(s.nodes, Node{ID: sceneNode(6), DataCenter: "c", Capacity: 1})
	s.opt.VoterDataCenters = append(s.opt.VoterDataCenters, "c")
	for s.lead == 1 {
		clear(s.slow)
		s.step()
	}
	s.expectVotersIn("abx")
}

func TestOldVoterStaysWhereALearnerIsWanted(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]func(*scene){
		"by the options": func(s *scene) { s.opt.LearnersPerDataCenter = 1 },
		"by a subscriber": func(s *scene) {
			s.busy[s.nodes[2].ID] = true
		},
	} {
		s := listScene(t, 1, "abxc", "abc", grouplog.Options{})
		want(s)
		s.settle()
		if s.expectVotersIn("abc"); !slices.Equal(s.conf.Learners, []uint64{3}) {
			s.fail("%s: the learners are %v, want the old voter", name, s.conf.Learners)
		}
	}
}

func TestUnmetListIsExplained(t *testing.T) {
	t.Parallel()
	for want, c := range map[string]struct {
		centers, list, newcomers string
		opt                      grouplog.Options
	}{
		"":                                      {centers: "abc", list: "abcd"},
		"b: no node there takes a replica":      {centers: "acd", list: "abcd"},
		"b: it is not among the pinned ones":    {centers: "acdb", list: "abc", opt: grouplog.Options{PinnedDataCenters: []string{"a", "c", "d"}}},
		"b: a majority stays on established no": {centers: "acdb", list: "abcd", newcomers: "ab"},
	} {
		s := listScene(t, 1, c.centers, c.list, c.opt)
		for i, n := range s.nodes {
			s.nodes[i].Newcomer = strings.Contains(c.newcomers, n.DataCenter)
		}
		if d := s.survey().Decide(); !d.Settled() || !strings.Contains(d.Waits, want) || want == "" && d.Waits != "" {
			t.Errorf("want %q: %+v", want, d)
		}
	}
}

// From any placement, the listed data centers get their planned votes, and no move on the way costs spread.
func TestListIsReachedAtNoCostInSpread(t *testing.T) {
	t.Parallel()
	for seed := range uint64(400) {
		voters := 1 + 2*int(seed%3)
		s := newScene(t, seed, voters+2+int(seed%7), voters, grouplog.Options{Voters: uint32(voters), LearnersPerDataCenter: uint32(seed % 2)})
		for i := range s.nodes {
			s.nodes[i].DataCenter, s.nodes[i].Rack = fmt.Sprint("dc", s.rng.IntN(6)), fmt.Sprint(s.rng.IntN(2))
		}
		for _, dc := range s.rng.Perm(7)[:1+s.rng.IntN(6)] {
			s.opt.VoterDataCenters = append(s.opt.VoterDataCenters, fmt.Sprint("dc", dc))
		}
		v := s.survey()
		v.derive()
		for before := s.voterNodes(); s.step(); before = s.voterNodes() {
			if clear(s.slow); placement.Better(s.voterNodes(), before, v.usable) || len(s.told) > 100 {
				s.fail("from %v to %v", before, s.voterNodes())
			}
		}
		if lack := v.lackOfListed(s.voterNodes()); lack > 0 {
			s.fail("the list %v is not met: voters in %s", s.opt.VoterDataCenters, s.centersOf(s.conf.Voters))
		}
	}
}
