//go:build !race

package commithint

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// The rules of commit hints, in a model that is small enough to see every state of it: three
// voters that crash and come back, a few terms and entries, and a network that loses, repeats
// and reorders. The simulation (internal/testing/sim) runs the code itself, but only in some of the
// orders in which things can happen. The model has one goroutine: nothing for the race detector.
//
// What only grows is not sent in the model. An append, for example, is a beginning of
// what the log of its term's leader has ever been, and can arrive whenever a node still listens
// to that term. So late and repeated messages are there without being kept.

const (
	modelNodes   = 3
	modelTerms   = 3 // at most; the first has a leader when the model begins
	modelEntries = 3 // at most
)

// modelLog has the term of each entry, 0 behind the last. Index and term name an entry:
// a term has one leader, which writes each index once.
type modelLog [modelEntries]uint8

func (l modelLog) size() (n uint8) {
	for n < modelEntries && l[n] != 0 {
		n++
	}
	return n
}

func (l modelLog) upTo(n uint8) modelLog {
	clear(l[n:])
	return l
}

// isUpToDate is Raft's condition for a vote (the paper's section 5.4.1).
func (l modelLog) isUpToDate(other modelLog) bool {
	return l.lastTerm() > other.lastTerm() || l.lastTerm() == other.lastTerm() && l.size() >= other.size()
}

func (l modelLog) lastTerm() uint8 { return slices.Max(l[:]) }

type modelNode struct {
	term      uint8
	leads     bool
	log, disk modelLog
	matched   uint8 // up to here the log is that of its term's leader
	// acked and hinted are, for each term, what the node has acknowledged to its leader, and
	// what that has hinted at.
	acked, hinted [modelTerms + 1]uint8
}

// String is a node in a story.
func (n modelNode) String() string {
	role := "follower"
	if n.leads {
		role = "leader"
	}
	return fmt.Sprintf("%s in term %d, log %v, disk %v", role, n.term, n.log[:n.log.size()], n.disk[:n.disk.size()])
}

type modelTerm struct {
	hadLeader bool
	log       modelLog // its leader's
	committed uint8    // as its leader knows
}

type modelState struct {
	nodes   [modelNodes]modelNode
	terms   [modelTerms + 1]modelTerm
	applied modelLog // the longest sequence that anybody has applied
	reader  modelReader
}

// modelRules say how large the model is, and which mistakes are in it.
type modelRules struct {
	terms                                                                     uint8
	entries                                                                   uint8
	hintBeforeCommit, hintSent, commitUnwritten, commitAnyTerm, readCommitted bool
	delay                                                                     delayRules
}

// modelStep is what happens in a node. To another one, if it takes part.
type modelStep struct {
	what     string
	at, with int
	term     uint8
}

// visitor is handed each state that can follow, and what breaks a promise there.
type visitor func(step modelStep, to *modelState, broken string)

func (s *modelState) next(r modelRules, visit visitor) {
	if r.delay.on {
		s.readWithDelay(r, visit)
	}
	for at := range s.nodes {
		n := &s.nodes[at]
		if n.log != n.disk {
			to := *s
			to.nodes[at].disk = n.log
			to.acknowledge(at)
			visit(modelStep{"writes", at, at, n.term}, &to, "")
			to = *s
			to.nodes[at].log, to.nodes[at].matched, to.nodes[at].leads = n.disk, 0, false
			visit(modelStep{"crashes", at, at, n.term}, &to, "")
		}
		for term := n.term; term <= r.terms; term++ {
			if s.terms[term].hadLeader {
				s.hear(r, at, term, visit)
			} else {
				s.elect(at, term, visit)
			}
		}
		if n.leads {
			s.lead(r, at, visit)
		}
	}
}

// acknowledge tells the leader of a node's term what is on its disk.
func (s *modelState) acknowledge(at int) {
	n := &s.nodes[at]
	same := uint8(0)
	for same < n.matched && n.disk[same] == n.log[same] {
		same++
	}
	n.acked[n.term] = max(n.acked[n.term], same)
}

// hear has a node hear what the leader of a term has ever said.
func (s *modelState) hear(r modelRules, at int, term uint8, visit visitor) {
	t, n := &s.terms[term], &s.nodes[at]
	if n.leads && n.term == term {
		return
	}
	for upTo := uint8(0); upTo <= t.log.size(); upTo++ { // an append, or with 0 a heartbeat
		if n.term == term && n.matched >= upTo {
			continue
		}
		to := *s
		m := &to.nodes[at]
		if m.term < term {
			m.term, m.matched, m.leads = term, 0, false
		}
		if m.log.upTo(upTo) != t.log.upTo(upTo) {
			m.log = t.log.upTo(upTo)
		}
		m.matched = upTo
		to.acknowledge(at)
		visit(modelStep{"hears an append", at, at, term}, &to, "")
	}
	if n.term != term {
		return
	}
	s.apply(modelStep{"hears of a commit", at, at, term}, min(t.committed, n.matched), visit)
	has := n.acked[term]
	switch {
	case r.commitUnwritten:
		has = n.matched
	case r.commitAnyTerm:
		has = n.disk.size()
	}
	commit, _ := followHint(wire.CommitHint{Term: uint64(term), Index: uint64(n.hinted[term])}, lastAck{term: uint64(term), index: uint64(has)})
	s.apply(modelStep{"follows a hint", at, at, term}, uint8(commit), visit)
}

// apply has a node apply its log up to an index.
func (s *modelState) apply(step modelStep, n uint8, visit visitor) {
	log, broken := s.nodes[step.at].log.upTo(n), ""
	if both := min(n, s.applied.size()); log.upTo(both) != s.applied.upTo(both) {
		broken = "two nodes have applied different changes"
	} else if n == both {
		return
	}
	to := *s
	to.applied = log
	visit(step, &to, broken)
}

// elect makes a node the leader of a term, with the vote of another one. A vote goes out
// after all that was to be written before it.
func (s *modelState) elect(at int, term uint8, visit visitor) {
	for other := range s.nodes {
		c, v := &s.nodes[at], &s.nodes[other]
		if other == at || v.term > term || c.log != c.disk || v.log != v.disk || !c.log.isUpToDate(v.log) {
			continue
		}
		to := *s
		for _, i := range []int{at, other} {
			n := &to.nodes[i]
			n.term, n.matched, n.leads = term, 0, false
		}
		to.nodes[at].leads, to.nodes[at].matched = true, c.log.size()
		to.terms[term] = modelTerm{hadLeader: true, log: c.log}
		to.acknowledge(at)
		visit(modelStep{"is elected", at, other, term}, &to, "")
	}
}

// lead has a leader propose, commit and hint.
func (s *modelState) lead(r modelRules, at int, visit visitor) {
	term := s.nodes[at].term
	t := &s.terms[term]
	size := t.log.size()
	if size < r.entries {
		to := *s
		to.terms[term].log[size] = term
		to.nodes[at].log, to.nodes[at].matched = to.terms[term].log, size+1
		visit(modelStep{"proposes", at, at, term}, &to, "")
	}
	holders := func(index uint8) (n int) {
		for i := range s.nodes {
			if s.nodes[i].acked[term] >= index {
				n++
			}
		}
		return n
	}
	for i := t.committed + 1; i <= size; i++ {
		if t.log[i-1] == term && holders(i) > modelNodes/2 {
			to := *s
			to.terms[term].committed = i
			if to.applied.size() < i || to.applied.upTo(i) != t.log.upTo(i) {
				to.apply(modelStep{"commits", at, at, term}, i, visit)
			} else {
				visit(modelStep{"commits", at, at, term}, &to, "")
			}
		}
	}
	var voters Voters
	for i := range s.nodes {
		voters.Add(uint64(i+1), raft.ProgressTypePeer, tracker.Progress{Match: uint64(s.nodes[i].acked[term]), Next: uint64(size + 1)})
	}
	may := MayHint(&raftpb.ConfState{}, uint64(t.log.upTo(t.committed).lastTerm()), uint64(term))
	for f := range s.nodes {
		for i := s.nodes[f].hinted[term] + 1; f != at && i <= size; i++ {
			if (may || r.hintBeforeCommit) && (voters.hintFor(uint64(f+1)) >= uint64(i) || r.hintSent) {
				to := *s
				to.nodes[f].hinted[term] = i
				visit(modelStep{"hints", at, f, term}, &to, "")
			}
		}
	}
	if index, confirmed := s.readIndex(r, at); confirmed && !r.delay.on && s.applied.size() > index {
		visit(modelStep{"reads", at, at, term}, s, "a read has missed a change")
	}
}

// readIndex returns a leader's answer to a read. It is confirmed if a
// majority still follows the leader afterwards: then nobody has been elected since.
func (s *modelState) readIndex(r modelRules, at int) (index uint8, confirmed bool) {
	term := s.nodes[at].term
	reach, followers := s.terms[term].committed, 0
	if reach == 0 {
		return 0, false // a new leader answers no read before it has committed something
	}
	for i := range s.nodes {
		if !r.readCommitted {
			reach = max(reach, s.nodes[i].hinted[term])
		}
		if s.nodes[i].term <= term {
			followers++
		}
	}
	return reach, followers > modelNodes/2
}

// canLose reports whether somebody could be elected who lacks what was applied.
func (s *modelState) canLose() bool {
	for i := range s.nodes {
		for k := range s.nodes {
			c, v := &s.nodes[i], &s.nodes[k]
			if i != k && c.log == c.disk && v.log == v.disk && c.log.isUpToDate(v.log) && c.log.upTo(s.applied.size()) != s.applied {
				return true
			}
		}
	}
	return false
}

// reduce makes states equal that differ in nothing that matters: in the order of the nodes, and in terms
// that nobody listens to any more.
func (s *modelState) reduce() {
	least := min(s.nodes[0].term, s.nodes[1].term, s.nodes[2].term)
	for term := range least {
		s.terms[term] = modelTerm{hadLeader: true}
		for i := range s.nodes {
			s.nodes[i].acked[term], s.nodes[i].hinted[term] = 0, 0
		}
	}
	slices.SortFunc(s.nodes[:], func(a, b modelNode) int { return cmp.Compare(a.key(), b.key()) })
}

// key is different for different nodes.
func (n *modelNode) key() (k uint64) {
	if n.leads {
		k = 1
	}
	for _, part := range [][]uint8{{n.term, n.matched}, n.log[:], n.disk[:], n.acked[1:], n.hinted[1:]} {
		for _, b := range part {
			k = k<<2 | uint64(b)
		}
	}
	return k
}

// explore visits every state, the nearest first. It returns their number and, of the first
// that breaks a promise, how it came about.
func explore(r modelRules) (states int, story string) {
	type visited struct {
		state modelState
		from  int
		step  modelStep
	}
	var first modelState
	for i := range first.nodes {
		first.nodes[i].term = 1
	}
	first.nodes[0].leads, first.terms[1].hadLeader = true, true
	first.reduce()
	seen := map[modelState]struct{}{first: {}}
	queue := []visited{{state: first, from: -1}}
	for i := 0; i < len(queue) && story == ""; i++ {
		from := queue[i].state
		from.next(r, func(step modelStep, to *modelState, broken string) {
			if broken == "" && to.canLose() {
				broken = "somebody can be elected who lacks a change that was applied"
			}
			reduced := *to
			reduced.reduce()
			if _, known := seen[reduced]; story != "" || known && broken == "" {
				return
			}
			seen[reduced] = struct{}{}
			queue = append(queue, visited{reduced, i, step})
			if broken == "" {
				return
			}
			lines := []string{broken}
			for k := len(queue) - 1; queue[k].from >= 0; k = queue[k].from {
				before, step := &queue[queue[k].from].state, queue[k].step
				line := fmt.Sprintf("term %d: %s (%v)", step.term, step.what, before.nodes[step.at])
				if step.term == 0 { // the reader's, which is on no particular node
					line = step.what
				} else if step.with != step.at {
					line += fmt.Sprintf(", with another (%v)", before.nodes[step.with])
				}
				lines = append(lines, line)
			}
			slices.Reverse(lines)
			story = strings.Join(lines, "\n")
		})
	}
	return len(queue), story
}

// TestCommitHintModel: no order of events makes two nodes apply different changes, loses one
// that was applied, or lets a read miss one. And the model finds each of these mistakes.
func TestCommitHintModel(t *testing.T) {
	long.Only(t)
	t.Parallel()
	t.Run("FixedVoters", checkFixedVoters)
	t.Run("ReadDelay", checkReadDelay)
	t.Run("Memberships", checkMemberships)
	t.Run("MembershipMistakes", checkMembershipMistakes)
}

func checkFixedVoters(t *testing.T) {
	sizes := []modelRules{{terms: 3, entries: 2}, {terms: 2, entries: 3}}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, size := range sizes {
		states, story := explore(size)
		t.Logf("%d states", states)
		if story != "" {
			t.Errorf("a promise is broken:\n%s", story)
		}
	}
	for _, wrong := range []struct {
		what  string
		rules modelRules
	}{
		{"reads wait for the leader's commits alone", modelRules{readCommitted: true}},
		{"a hint counts for what was acknowledged to another leader", modelRules{commitAnyTerm: true}},
		{"a follower commits what it has not written", modelRules{commitUnwritten: true}},
		{"a leader hints at what was only sent", modelRules{hintSent: true}},
		{"a leader hints before it has committed an entry of its own", modelRules{hintBeforeCommit: true}},
	} {
		wrong.rules.terms, wrong.rules.entries = 3, 2
		if states, story := explore(wrong.rules); story == "" {
			t.Errorf("%s: not found in %d states", wrong.what, states)
		} else {
			t.Logf("%s: found after %d states:\n%s", wrong.what, states, story)
		}
	}
}
