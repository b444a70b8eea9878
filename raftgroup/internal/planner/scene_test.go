package planner

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// scene is a group on a map of nodes, to which decisions are applied as raft
// would apply them.
type scene struct {
	t     *testing.T
	seed  uint64
	rng   *rand.Rand
	nodes []Node
	dead  map[id.Node]bool
	lost  map[id.Replica]bool
	away  map[id.Replica]bool // not active, within the grace
	slow  map[id.Replica]bool // has not caught up
	busy  map[id.Node]bool
	deny  map[id.Node]bool // refuses replicas
	asked map[id.Node]int  // for how many rests it has done so
	rests map[id.Node]bool // and is left alone therefore
	opt   grouplog.Options
	next  id.Replica
	lead  id.Replica
	conf  *raftpb.ConfState
	on    map[id.Replica]id.Node
	told  []string

	internal bool
	removed  map[id.Replica]bool
}

func sceneNode(n int) (out id.Node) {
	binary.BigEndian.PutUint64(out[8:], uint64(n))
	return out
}

func newScene(t *testing.T, seed uint64, nodes, voters int, opt grouplog.Options) *scene {
	s := &scene{
		t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 7)), dead: map[id.Node]bool{}, lost: map[id.Replica]bool{}, away: map[id.Replica]bool{},
		slow: map[id.Replica]bool{}, busy: map[id.Node]bool{},
		deny: map[id.Node]bool{}, asked: map[id.Node]int{}, rests: map[id.Node]bool{}, opt: opt.WithDefaults(), lead: 1, on: map[id.Replica]id.Node{},
		conf: &raftpb.ConfState{AutoLeave: new(false)},
	}
	for i := range nodes {
		s.nodes = append(s.nodes, Node{ID: sceneNode(i + 1), DataCenter: fmt.Sprint("dc", i%3), Rack: fmt.Sprint("r", i%2), Capacity: 1})
	}
	for i := range voters {
		s.on[id.Replica(i+1)] = s.nodes[i].ID
		s.conf.Voters = append(s.conf.Voters, uint64(i+1))
	}
	s.next = id.Replica(voters + 1)
	return s
}

func (s *scene) survey() *View {
	v := &View{
		Structure: id.Structure{1, byte(s.seed)}, Self: s.lead, Conf: s.conf, Members: s.on, Options: s.opt, Lost: s.lost, InUse: s.busy,
		Active: map[id.Replica]bool{}, CaughtUp: map[id.Replica]bool{}, MayMove: true, NoSpareLong: true, Unneeded: map[id.Replica]bool{}, Misplaced: map[id.Replica]bool{},
		Silent: map[id.Replica]bool{}, Avoided: s.rests, GivenUp: map[id.Node]int{}, Refusals: map[id.Node]string{}, Unreachable: map[id.Replica]bool{},
		HasWritten: map[id.Replica]bool{}, Internal: s.internal, Removed: s.removed,
	}
	v.IsSteady = func(id.Node) bool { return true }
	v.VotingDataCenters = func() []string {
		var names []string
		for _, n := range s.nodes {
			names = append(names, n.DataCenter)
		}
		return names
	}
	for n, times := range s.asked {
		if v.Refusals[n] = "no"; times >= oftenAsked {
			v.GivenUp[n] = times
		}
	}
	for _, n := range s.nodes {
		if !s.dead[n.ID] {
			v.Nodes = append(v.Nodes, n)
		}
	}
	for r, n := range s.on {
		v.Active[r] = !s.dead[n] && !s.away[r] && !s.lost[r]
		v.CaughtUp[r] = v.Active[r] && !s.slow[r]
		v.Silent[r], v.Unneeded[r], v.Misplaced[r] = !v.Active[r], true, true
		v.HasWritten[r] = true
		v.Unreachable[r] = s.away[r] && s.seed%2 == 0 // or for a moment
	}
	return v
}

func (s *scene) fail(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("seed %d: %s\n%s", s.seed, fmt.Sprintf(format, args...), strings.Join(s.told, "\n"))
}

// step decides once, checks the rules, and applies. False: nothing to do.
func (s *scene) step() bool {
	s.t.Helper()
	v := s.survey()
	d := v.Decide()
	if again := v.Decide(); !reflect.DeepEqual(d, again) {
		s.fail("decided %+v, and then %+v", d, again)
	}
	s.told = append(s.told, fmt.Sprintf("lead %d, voters %v, learners %v, on %v: place %v, transfer %d, change %v (%s), waits %q",
		s.lead, s.conf.Voters, s.conf.Learners, s.on, d.Place, d.Transfer, d.Change, d.Why, d.Waits))
	if d.Transfer != 0 && len(d.Change) > 0 {
		s.fail("a transfer and a change at once")
	}
	for _, n := range d.Place {
		if i := slices.IndexFunc(v.Nodes, func(o Node) bool { return o.ID == n }); i < 0 || v.Nodes[i].Leaving {
			s.fail("placed on a node that is dead or leaves")
		}
		if s.deny[n] {
			s.asked[n]++
			s.rests[n] = true
			continue
		}
		s.on[s.next] = n
		s.slow[s.next] = s.rng.IntN(2) == 0
		s.apply(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{SingleChange(raftpb.ConfChangeAddLearnerNode, s.next)}})
		s.next++
	}
	if d.Transfer != 0 {
		if !v.CaughtUp[d.Transfer] || !slices.Contains(s.conf.Voters, uint64(d.Transfer)) {
			s.fail("leadership to a replica that cannot lead")
		}
		s.lead = d.Transfer
	}
	if len(d.Change) > 0 {
		s.change(v, d)
	}
	return len(d.Place) > 0 || d.Transfer != 0 || len(d.Change) > 0
}

func (s *scene) change(v *View, d Decision) {
	s.t.Helper()
	before := slices.Clone(s.conf.Voters)
	for _, c := range d.Change {
		r := id.Replica(c.GetNodeId())
		if c.GetType() == raftpb.ConfChangeAddNode && (!v.CaughtUp[r] || !slices.Contains(s.conf.Learners, uint64(r))) {
			s.fail("a voter of what is no learner, or has not caught up")
		}
	}
	s.apply(&raftpb.ConfChangeV2{Changes: d.Change})
	after := s.conf.Voters
	leaves := slices.ContainsFunc(s.nodes, func(n Node) bool {
		return n.Leaving && !s.dead[n.ID] && slices.ContainsFunc(before, func(r uint64) bool { return v.Members[id.Replica(r)] == n.ID })
	})
	removed := slices.ContainsFunc(before, func(r uint64) bool { return s.removed[id.Replica(r)] })
	fewer := leaves || removed || len(before) > wishedVoters(s.opt)
	if len(after) < len(before) && !fewer {
		s.fail("the number of voters fell from %d to %d", len(before), len(after))
	}
	if len(before)%2 == 1 && len(after)%2 == 0 {
		s.fail("an even number of voters")
	}
	slack := func(voters []uint64) int {
		n := 0
		for _, r := range voters {
			if v.Active[id.Replica(r)] {
				n++
			}
		}
		return n - len(voters)/2 - 1
	}
	if !slices.Equal(before, after) && (slack(after) < 0 || slack(after) < slack(before) && !fewer) {
		s.fail("from %v to %v: the group can lose fewer", before, after)
	}
	if !grouplog.InConf(s.conf, uint64(s.lead)) {
		s.lead = id.Replica(after[0])
	}
	for r := range s.on {
		if !grouplog.InConf(s.conf, uint64(r)) {
			delete(s.on, r)
		}
	}
}

func (s *scene) apply(cc *raftpb.ConfChangeV2) {
	s.t.Helper()
	next, err := grouplog.ApplyConfChange(s.conf, cc)
	if err == nil && grouplog.IsJoint(next) {
		next, err = grouplog.ApplyConfChange(next, &raftpb.ConfChangeV2{})
	}
	if err != nil {
		s.fail("%v: %v", cc, err)
	}
	s.conf = next
}

// quorate reports whether the leader lives and has a majority.
func (s *scene) quorate() bool {
	n := 0
	for _, r := range s.conf.Voters {
		if !s.dead[s.on[id.Replica(r)]] && !s.lost[id.Replica(r)] {
			n++
		}
	}
	return n > len(s.conf.Voters)/2
}

// elect has the first voter lead that can, if the leader cannot.
func (s *scene) elect() {
	for _, r := range append([]uint64{uint64(s.lead)}, s.conf.Voters...) {
		if lead := id.Replica(r); slices.Contains(s.conf.Voters, r) && !s.dead[s.on[lead]] && !s.lost[lead] {
			s.lead = lead
			return
		}
	}
}

// settle lets everything catch up, and the decisions run out.
func (s *scene) settle() {
	s.t.Helper()
	s.away = map[id.Replica]bool{}
	for range 100 {
		s.slow = map[id.Replica]bool{}
		s.elect()
		if !s.step() && !s.rested() {
			return
		}
	}
	s.fail("no end of changes")
}

// rested ends the rest of a node that has refused a replica, as often as a
// leave waits for it.
func (s *scene) rested() (again bool) {
	for n := range s.rests {
		if s.asked[n] < oftenAsked {
			delete(s.rests, n)
			again = true
		}
	}
	return again
}

// Random deaths, returns, ghosts, leaves, new nodes and options; the rules hold
// at every step, and in the end the group is as wished.
func TestDecideProperty(t *testing.T) {
	t.Parallel()
	healed := 0
	for seed := range uint64(200) {
		s := newScene(t, seed, 1+int(seed)%7, 1, grouplog.Options{Voters: 1 + 2*uint32(seed%3), DataCenters: uint32(seed % 4)})
		s.settle()
		for range 40 {
			s.disturb()
			s.elect()
			if s.quorate() {
				s.step()
			}
		}
		for i := range s.nodes { // what left has gone, what was dead is back
			s.nodes[i].Leaving = false
		}
		s.dead = map[id.Node]bool{}
		s.elect()
		if !s.quorate() {
			continue // ghosts have the majority: an operator's case
		}
		s.settle()
		healed++
		if want := placement.VoterTarget(len(s.nodes), int(s.opt.Voters)); len(s.conf.Voters) != want {
			s.fail("%d voters, want %d", len(s.conf.Voters), want)
		}
		homes := map[id.Node]bool{}
		for _, r := range s.conf.Voters {
			homes[s.on[id.Replica(r)]] = true
			if s.lost[id.Replica(r)] {
				s.fail("a lost replica votes")
			}
		}
		if len(homes) != len(s.conf.Voters) {
			s.fail("two voters on a node")
		}
	}
	if healed < 100 {
		t.Fatalf("only %d groups kept their majority: the test says little", healed)
	}
}

// disturb lets one thing happen.
func (s *scene) disturb() {
	n := &s.nodes[s.rng.IntN(len(s.nodes))]
	var members []id.Replica
	members = append(members, slices.Sorted(maps.Keys(s.on))...)
	r := members[s.rng.IntN(len(members))]
	switch s.rng.IntN(9) {
	case 0:
		s.dead[n.ID] = true
	case 1:
		delete(s.dead, n.ID)
		for r, on := range s.on {
			if on == n.ID {
				delete(s.lost, r)
			}
		}
	case 2: // the grace is over
		for r, on := range s.on {
			if s.dead[on] && s.rng.IntN(2) == 0 {
				s.lost[r] = true
			}
		}
	case 3:
		s.away[r] = !s.away[r] && r != s.lead
	case 4:
		if s.rng.IntN(3) == 0 && r != s.lead && len(s.conf.Voters) > 1 {
			s.lost[r] = true // a ghost
		}
	case 5:
		n.Leaving = !n.Leaving && s.rng.IntN(2) == 0
	case 6:
		if len(s.nodes) < 12 {
			i := len(s.nodes)
			s.nodes = append(s.nodes, Node{ID: sceneNode(i + 1), DataCenter: fmt.Sprint("dc", s.rng.IntN(5)), Capacity: 1})
		}
	case 7:
		s.slow = map[id.Replica]bool{}
	case 8:
		if s.rng.IntN(4) == 0 {
			s.opt.Voters = 1 + 2*uint32(s.rng.IntN(3))
		}
		s.busy[n.ID] = !s.busy[n.ID]
	}
}

func (s *scene) places() (out []placement.Node) {
	for _, n := range s.nodes {
		out = append(out, placement.Node{ID: n.ID, DataCenter: n.DataCenter, Rack: n.Rack, Capacity: n.Capacity})
	}
	return out
}

func (s *scene) voterNodes() (out []id.Node) {
	for _, r := range s.conf.Voters {
		out = append(out, s.on[id.Replica(r)])
	}
	return out
}

// TestWhatIsUnderWayIsOpen has learners that raft has not heard of since it
// last counted: nothing can be changed at that moment, and yet the group is not
// to fall quiet, since a moment later it can.
func TestWhatIsUnderWayIsOpen(t *testing.T) {
	t.Parallel()
	s := newScene(t, 3, 3, 1, grouplog.Options{})
	for r := 2; r <= 3; r++ {
		s.on[id.Replica(r)] = s.nodes[r-1].ID
		s.conf.Learners = append(s.conf.Learners, uint64(r))
	}
	s.next = 4
	v := s.survey()
	clear(v.CaughtUp)
	if d := v.Decide(); len(d.Place) > 0 || len(d.Change) > 0 || !d.Pending {
		t.Errorf("place %v, change %v, open %v, waits %q", d.Place, d.Change, d.Pending, d.Waits)
	}
	s.settle()
	if d := s.survey().Decide(); d.Pending {
		t.Errorf("still open when all is done: %q", d.Waits)
	}
}

// oftenAsked is after how many refusals a node is given up here.
const oftenAsked = 2
