//go:build !race

package commithint

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// The second model of commit hints adds learners, relays and one joint membership change. Raft is modelled;
// MayHint, Voters and followHint are the production code. Messages arrive as in the first model.
//
// It stays small in four ways:
//   - Hints are sent and followed as early as possible. That is the worst case: it commits most, and prevents no other step.
//   - Followers sync an append at once. Only a leader's disk lags; the first model covers the followers'.
//   - Followers have no commit index. A candidate may use any membership that it could have applied.
//   - Every replica may hear every relayed hint, as a learner does that was promoted meanwhile.

const (
	jointNodes   = 5
	jointTerms   = 2
	jointEntries = 3
)

// nodeSet has one bit per node.
type nodeSet uint8

func nodesNamed(names string) (s nodeSet) {
	for _, name := range names {
		s |= 1 << (name - 'A')
	}
	return s
}

func (s nodeSet) has(node int) bool { return s&(1<<node) != 0 }

func (s nodeSet) isMajorityOf(voters nodeSet) bool {
	return voters == 0 || 2*bits.OnesCount8(uint8(s&voters)) > bits.OnesCount8(uint8(voters))
}

func (s nodeSet) replicas() (ids []uint64) {
	for node := range jointNodes {
		if s.has(node) {
			ids = append(ids, uint64(node+1))
		}
	}
	return ids
}

// jointConf is a membership. All other nodes are learners.
type jointConf struct{ voters, outgoing nodeSet }

func (c jointConf) all() nodeSet { return c.voters | c.outgoing }

func (c jointConf) isQuorum(s nodeSet) bool {
	return s.isMajorityOf(c.voters) && s.isMajorityOf(c.outgoing)
}

// jointLog starts after a committed entry of term 1. Its first change enters the joint membership, its second leaves it.
type jointLog struct {
	terms   [jointEntries]uint8
	changes uint8 // one bit per entry
	size    uint8
}

func (l jointLog) upTo(n uint8) jointLog {
	clear(l.terms[n:])
	return jointLog{l.terms, l.changes & (1<<n - 1), min(n, l.size)}
}

func (l jointLog) extends(prefix jointLog) bool { return l.upTo(prefix.size) == prefix }
func (l jointLog) lastTerm() uint8              { return max(1, slices.Max(l.terms[:])) }
func (l jointLog) stage() int                   { return bits.OnesCount8(l.changes) }

type jointTerm struct {
	log                           jointLog
	leader                        uint8
	elected, leads                bool
	inherited, committed, applied uint8
	acked, hinted                 [jointNodes]uint8
	relayed                       uint8
}

type jointState struct {
	term    [jointNodes]uint8
	disk    [jointNodes]jointLog
	terms   [jointTerms + 1]jointTerm
	applied jointLog // the longest sequence that any node has committed
}

// jointModel is a scenario and the decisions under test. Node A leads first.
type jointModel struct {
	nodes          int
	terms, entries uint8
	stages         []jointConf // by the number of applied changes

	mayHint func(conf *raftpb.ConfState, appliedTerm, term uint64) bool
	counted func(jointConf) nodeSet // the nodes that Raft reports as voters
	follow  func(wire.CommitHint, lastAck) (uint64, wire.CommitHint)
}

func newJointModel(nodes int, from, to string, terms, entries uint8) jointModel {
	m := jointModel{nodes: nodes, terms: terms, entries: entries, mayHint: MayHint, counted: jointConf.all, follow: followHint}
	m.stages = []jointConf{{voters: nodesNamed(from)}}
	if from != to {
		m.stages = append(m.stages, jointConf{nodesNamed(to), nodesNamed(from)}, jointConf{voters: nodesNamed(to)})
	}
	return m
}

// jointStep is a transition. It commits a log, unless that is empty.
type jointStep struct {
	what        string
	node        int
	term, index uint8
	commits     jointLog
}

type jointVisitor func(jointStep, jointState)

// nextHint takes the first step of a hint that has an effect, and reports whether there was one.
func (m *jointModel) nextHint(s *jointState, visit jointVisitor) (taken bool) {
	first := func(step jointStep, to jointState) {
		if !taken && (to != *s || !s.applied.extends(step.commits)) {
			taken = true
			visit(step, to)
		}
	}
	for term := uint8(1); term <= m.terms; term++ {
		if s.terms[term].leads {
			m.hint(s, term, first)
		}
		for node := 0; node < m.nodes && !taken; node++ {
			if node != int(s.terms[term].leader) {
				m.hearHints(s, node, term, first)
			}
		}
	}
	return taken
}

func (m *jointModel) next(s *jointState, visit jointVisitor) {
	if m.nextHint(s, visit) {
		return
	}
	for term := uint8(1); term <= m.terms; term++ {
		t := &s.terms[term]
		if t.leads {
			m.lead(s, term, visit)
		}
		for node := range m.nodes {
			switch {
			case !t.elected:
				m.elect(s, node, term, visit)
			case node != int(t.leader):
				m.hear(s, node, term, visit)
			}
		}
	}
}

// enter moves a node to a later term. If it led, it loses what it has not synced.
func (s *jointState) enter(node int, term uint8) {
	if old := &s.terms[s.term[node]]; s.term[node] < term && int(old.leader) == node {
		old.stepDown()
	}
	s.term[node] = term
	for n, own := range s.term {
		if own > 1 && !s.terms[own-1].leads {
			s.terms[own-1].acked[n] = 0 // nobody reads it again
		}
	}
}

// stepDown forgets what only the leader knew. Its messages can still arrive.
func (t *jointTerm) stepDown() { t.leads, t.inherited, t.committed, t.applied = false, 0, 0, 0 }

// hear delivers the appends of a term.
func (m *jointModel) hear(s *jointState, node int, term uint8, visit jointVisitor) {
	t, own := &s.terms[term], s.term[node]
	for i := t.acked[node] + 1; own <= term && i <= t.log.size; i++ {
		to := *s
		to.enter(node, term)
		if !s.disk[node].extends(t.log.upTo(i)) {
			to.disk[node] = t.log.upTo(i)
		}
		to.terms[term].acked[node] = i
		visit(jointStep{what: "acknowledges", node: node, term: term, index: i}, to)
	}
}

// hearHints delivers the direct and the relayed hints of a term.
func (m *jointModel) hearHints(s *jointState, node int, term uint8, visit jointVisitor) {
	t, own := &s.terms[term], s.term[node]
	for i := uint8(1); i <= max(t.hinted[node], t.relayed); i++ {
		commit, relayed := m.follow(wire.CommitHint{Term: uint64(term), Index: uint64(i)}, lastAck{term: uint64(own), index: uint64(s.terms[own].acked[node])})
		if commit == 0 {
			continue
		}
		to, what := *s, "follows a hint to"
		if i > t.hinted[node] {
			what = "follows a relayed hint to"
		}
		to.terms[relayed.Term].relayed = max(s.terms[relayed.Term].relayed, uint8(relayed.Index))
		visit(jointStep{what, node, term, uint8(commit), s.disk[node].upTo(uint8(commit))}, to)
	}
}

// supporters are the nodes whose logs allow a vote for a candidate.
func (m *jointModel) supporters(s *jointState, candidate int) (votes nodeSet) {
	c := s.disk[candidate]
	for node, v := range s.disk[:m.nodes] {
		if cmp.Or(cmp.Compare(c.lastTerm(), v.lastTerm()), cmp.Compare(c.size, v.size)) >= 0 {
			votes |= 1 << node
		}
	}
	return votes
}

// wins reports whether votes elect a candidate that has applied its log up to an index. It can be one change
// behind its log at most, because the append of a change carries the commit of the previous one.
func (m *jointModel) wins(s *jointState, candidate int, applied uint8, votes nodeSet) bool {
	log := s.disk[candidate]
	known := log.upTo(applied)
	conf := m.stages[known.stage()]
	return s.applied.extends(known) && known.stage() >= log.stage()-1 && (conf.all() & votes).has(candidate) && conf.isQuorum(votes)
}

func (m *jointModel) elect(s *jointState, node int, term uint8, visit jointVisitor) {
	log, possible := s.disk[node], m.supporters(s, node)
	for votes := possible; votes != 0; votes = (votes - 1) & possible {
		for applied := range log.size + 1 {
			if !m.wins(s, node, applied, votes) {
				continue
			}
			to, minimal := *s, true
			for voter := range m.nodes {
				if votes.has(voter) {
					to.enter(voter, term)
					minimal = minimal && !m.wins(s, node, applied, votes&^(1<<voter))
				}
			}
			if minimal { // a spare vote only keeps its node from hearing the old leader
				to.terms[term] = jointTerm{log: log, leader: uint8(node), elected: true, leads: true, inherited: log.size, committed: applied, applied: applied}
				to.terms[term].acked[node] = log.size
				visit(jointStep{what: "is elected, having applied", node: node, term: term, index: applied}, to)
			}
		}
	}
}

func (m *jointModel) confOf(t *jointTerm) jointConf { return m.stages[t.log.upTo(t.applied).stage()] }

// lead has a leader propose, sync, commit and apply.
func (m *jointModel) lead(s *jointState, term uint8, visit jointVisitor) {
	t := &s.terms[term]
	node, size := int(t.leader), t.log.size
	step := func(what string, index uint8) jointStep {
		return jointStep{what: what, node: node, term: term, index: index}
	}
	if size < m.entries {
		to := *s
		log := &to.terms[term].log
		log.terms[size], log.size = term, size+1
		visit(step("proposes entry", size+1), to)
		if t.applied >= t.inherited && t.log.changes>>t.applied == 0 && t.log.stage()+1 < len(m.stages) {
			log.changes |= 1 << size
			visit(step("proposes a membership change as entry", size+1), to)
		}
	}
	if i := t.acked[node] + 1; i <= size {
		to := *s
		to.disk[node], to.terms[term].acked[node] = t.log.upTo(i), i
		visit(step("syncs", i), to)
	}
	for i := max(t.committed, t.inherited) + 1; i <= size; i++ {
		var holders nodeSet
		for n, acked := range t.acked {
			if acked >= i {
				holders |= 1 << n
			}
		}
		if m.confOf(t).isQuorum(holders) {
			to := *s
			to.terms[term].committed = i
			visit(jointStep{"commits", node, term, i, t.log.upTo(i)}, to)
		}
	}
	if t.applied < t.committed {
		to := *s
		after := &to.terms[term]
		if after.applied++; !m.confOf(after).all().has(node) {
			after.stepDown()
		}
		visit(step("applies", t.applied+1), to)
	}
}

// hint sends all hints that are due. Each also stands for the lower ones.
func (m *jointModel) hint(s *jointState, term uint8, visit jointVisitor) {
	t := &s.terms[term]
	conf := m.confOf(t)
	applied := &raftpb.ConfState{Voters: conf.voters.replicas(), VotersOutgoing: conf.outgoing.replicas()}
	if !m.mayHint(applied, uint64(t.log.upTo(t.applied).lastTerm()), uint64(term)) {
		return
	}
	var voters Voters
	for node := range m.nodes {
		kind := raft.ProgressTypeLearner
		if m.counted(conf).has(node) {
			kind = raft.ProgressTypePeer
		}
		voters.Add(uint64(node+1), kind, tracker.Progress{Match: uint64(t.acked[node]), Next: uint64(t.log.size + 1)})
	}
	to := *s
	hinted := &to.terms[term].hinted
	for node := range m.nodes {
		if index := uint8(voters.hintFor(uint64(node + 1))); node != int(t.leader) && index > t.committed {
			hinted[node] = max(hinted[node], index)
		}
	}
	visit(jointStep{what: "hints up to", node: int(t.leader), term: term, index: slices.Max(hinted[:])}, to)
}

// violation checks one more election, and a read at each leader.
func (m *jointModel) violation(s *jointState) string {
	for node, log := range s.disk[:m.nodes] {
		if log.extends(s.applied) {
			continue
		}
		votes := m.supporters(s, node)
		for applied := range log.size + 1 {
			if m.wins(s, node, applied, votes) {
				return fmt.Sprintf("%c can be elected without a committed entry", 'A'+node)
			}
		}
	}
	for term := uint8(1); term <= m.terms; term++ {
		t := &s.terms[term]
		var followers nodeSet
		for node, own := range s.term[:m.nodes] {
			if own <= term {
				followers |= 1 << node
			}
		}
		answers := t.leads && t.log.upTo(t.applied).lastTerm() == term && m.confOf(t).isQuorum(followers)
		if answers && s.applied.size > max(t.committed, slices.Max(t.hinted[:])) {
			return fmt.Sprintf("a read at %c misses a committed entry", 'A'+t.leader)
		}
	}
	return ""
}

// explore searches breadth first. It returns the number of states, and the steps to the first violation.
func (m *jointModel) explore() (states int, trace string) {
	type visited struct {
		state jointState
		from  int
		step  jointStep
	}
	var first jointState
	for node := range m.nodes {
		first.term[node] = 1
	}
	first.terms[1] = jointTerm{elected: true, leads: true}
	seen, queue, broken := map[jointState]struct{}{first: {}}, []visited{{state: first}}, ""
	for i := 0; i < len(queue) && broken == ""; i++ {
		from := queue[i].state
		m.next(&from, func(step jointStep, to jointState) {
			switch {
			case broken != "":
				return
			case step.commits.extends(to.applied):
				to.applied = step.commits
			case !to.applied.extends(step.commits):
				broken = "two nodes have committed different entries"
			}
			if _, known := seen[to]; !known || broken != "" {
				seen[to], queue = struct{}{}, append(queue, visited{to, i, step})
				broken = cmp.Or(broken, m.violation(&to))
			}
		})
	}
	lines := []string{broken}
	for k := len(queue) - 1; broken != "" && k > 0; k = queue[k].from {
		step := queue[k].step
		lines = append(lines, fmt.Sprintf("term %d: %c %s %d", step.term, 'A'+step.node, step.what, step.index))
	}
	slices.Reverse(lines)
	return len(queue), strings.Join(lines, "\n")
}

var jointScenarios = map[string]jointModel{
	"Relay":                    newJointModel(4, "ABC", "ABC", 2, 2),
	"ReplaceFollower":          newJointModel(4, "ABC", "ABD", 2, 2),
	"ReplaceLeader":            newJointModel(4, "ABC", "BCD", 2, 2),
	"ReplaceFollowerInOneTerm": newJointModel(4, "ABC", "ABD", 1, 3),
	"ReplaceLeaderInOneTerm":   newJointModel(4, "ABC", "BCD", 1, 3),
	"OneToThree":               newJointModel(3, "A", "ABC", 2, 3),
	"ThreeToOne":               newJointModel(3, "ABC", "B", 2, 3),
	"ThreeToFive":              newJointModel(5, "ABC", "ABCDE", 1, 3),
	"FiveToThree":              newJointModel(5, "ABCDE", "ABC", 1, 3),
}

func checkMemberships(t *testing.T) {
	for name, m := range jointScenarios {
		t.Run(name, func(t *testing.T) {
			states, trace := m.explore()
			t.Logf("%d states", states)
			if trace != "" {
				t.Error(trace)
			}
		})
	}
}

// checkMembershipMistakes plants each mistake in a scenario that passes without it.
func checkMembershipMistakes(t *testing.T) {
	ignoreJoint := func(m *jointModel) {
		m.mayHint = func(c *raftpb.ConfState, appliedTerm, term uint64) bool {
			return MayHint(&raftpb.ConfState{Voters: c.GetVoters()}, appliedTerm, term)
		}
	}
	for _, mistake := range []struct {
		name, scenario, step string // the trace must contain step
		plant                func(*jointModel)
	}{
		{"OneMajorityWhileJoint", "ThreeToFive", "membership change", ignoreJoint},
		{"OutgoingVotersIgnored", "ReplaceFollower", "membership change", func(m *jointModel) {
			ignoreJoint(m)
			m.counted = func(c jointConf) nodeSet { return c.voters }
		}},
		{"LearnersCounted", "OneToThree", "follows a hint", func(m *jointModel) {
			m.counted = func(jointConf) nodeSet { return nodesNamed("ABC") }
		}},
		{"HintRelayedUnchanged", "Relay", "relayed hint", func(m *jointModel) {
			m.follow = func(h wire.CommitHint, a lastAck) (uint64, wire.CommitHint) {
				commit, _ := followHint(h, a)
				return commit, h
			}
		}},
		{"AcknowledgementRelayed", "Relay", "relayed hint", func(m *jointModel) {
			m.follow = func(h wire.CommitHint, a lastAck) (uint64, wire.CommitHint) {
				commit, _ := followHint(h, a)
				return commit, wire.CommitHint{Term: a.term, Index: a.index}
			}
		}},
	} {
		t.Run(mistake.name, func(t *testing.T) {
			m := jointScenarios[mistake.scenario]
			mistake.plant(&m)
			states, trace := m.explore()
			t.Logf("%d states:\n%s", states, trace)
			if !strings.Contains(trace, mistake.step) {
				t.Errorf("no violation that involves %q", mistake.step)
			}
		})
	}
}
