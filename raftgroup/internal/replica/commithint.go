package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// An entry is committed when a majority of the voters has it on disk. In Raft a follower
// hears of that from its leader, which has to hear from the follower first: a round trip
// that says nothing new to a follower whose own disk was the last one missing. So the
// leader tells it before, as soon as enough others have the entry: "all up to N is
// committed once you have it". Who proposes at a follower waits for two ways of a message
// less, which is half of the time where the leader is across an ocean.
//
// What is committed is decided by Raft's own rule (Ongaro's dissertation, section 3.6.2: an
// entry of the leader's term, on a majority), and by the leader, with the membership that
// it would use itself. Only the place where the last disk is counted moves. One thing is
// new: a follower may have applied what its leader does not know to be committed yet. So
// reads that ask the leader wait for all that it has hinted at: see commitHints.reach.
//
// A hint is worth its message where somebody waits: at followers that propose, and in other
// data centers. Other followers hear of a commit with the next append, or by a word of its own.
// A follower that relays appends to learners passes on what it has committed, so that they
// need not wait for the leader either.

// commitHints is what a leader tells its followers in its term. Owned by the step.
type commitHints struct {
	term      uint64
	newest    uint64 // index of the newest hint
	followers []hintedFollower
}

// hintedFollower is a follower that waits for commits.
type hintedFollower struct {
	replica uint64
	idle    int    // ticks since proposals last came from there
	hinted  uint64 // what it was told last
	told    uint64 // commit index of the newest append without entries that raft had for it
}

// maxHintedVoters bounds the voters for which hints are computed; more than that are rare.
const maxHintedVoters = 9

// noteProposals notes that a follower has passed a user's proposals on.
func (h *commitHints) noteProposals(m *raftpb.Message) {
	if wire.IsBatch(m) {
		h.of(m.GetFrom()).idle = 0
	}
}

// tick looks who still waits for commits.
func (h *commitHints) tick(st *grouplog.State, self id.Node, centers map[id.Node]string) {
	isFar := func(r uint64) bool {
		at, live := centers[st.Members[id.Replica(r)]]
		return live && at != centers[self]
	}
	for _, v := range st.Conf.GetVoters() {
		if isFar(v) {
			h.of(v)
		}
	}
	h.followers = slices.DeleteFunc(h.followers, func(f hintedFollower) bool { return f.idle >= 2 && !isFar(f.replica) })
	for i := range h.followers {
		h.followers[i].idle++
	}
}

// reach is how much of the log followers may have applied before this leader knows that it is
// committed.
func (h *commitHints) reach(term uint64) uint64 {
	if h.term != term {
		return 0
	}
	return h.newest
}

// find returns what is noted of a follower; nil: it does not wait for commits.
func (h *commitHints) find(follower uint64) *hintedFollower {
	for i := range h.followers {
		if f := &h.followers[i]; f.replica == follower {
			return f
		}
	}
	return nil
}

// of is find that notes a follower which is not known yet.
func (h *commitHints) of(follower uint64) *hintedFollower {
	if f := h.find(follower); f != nil {
		return f
	}
	h.followers = append(h.followers, hintedFollower{replica: follower})
	return &h.followers[len(h.followers)-1]
}

// isRedundant reports whether an append only tells a follower of a commit that it finds
// out by itself. If the hint was lost, the next heartbeat tells it. What raft sends
// again has to go: it wants to know what was lost.
func (h *commitHints) isRedundant(m *raftpb.Message) bool {
	if len(m.GetEntries()) > 0 || h.term != m.GetTerm() {
		return false
	}
	f := h.find(m.GetTo())
	if f == nil || m.GetCommit() <= f.told {
		return false
	}
	f.told = m.GetCommit()
	return f.told <= f.hinted
}

// isIdle reports whether no follower waits for commits.
func (h *commitHints) isIdle() bool { return len(h.followers) == 0 }

// advance tells each follower that waits for commits up to where the log lacks only that follower's disk,
// if that is news. It needs mayHint.
func (h *commitHints) advance(voters *voterProgress, term, commit uint64, tell func(follower id.Replica, index uint64)) {
	if h.term != term {
		h.term, h.newest = term, 0
		for i := range h.followers {
			h.followers[i].hinted, h.followers[i].told = 0, 0
		}
	}
	for i := range h.followers {
		f := &h.followers[i]
		if index := voters.hintFor(f.replica); index > max(commit, f.hinted) {
			f.hinted, h.newest = index, max(h.newest, index)
			tell(id.Replica(f.replica), index)
		}
	}
}

// mayHint reports whether the leader of term may send hints, given the membership and the term that it has applied.
// In a joint membership two majorities would have to agree. And until an entry of this term is committed, a follower
// with part of the hinted range would commit an entry of an earlier term, which a majority does not make safe.
func mayHint(conf *raftpb.ConfState, appliedTerm, term uint64) bool {
	return !grouplog.IsJoint(conf) && appliedTerm == term
}

// voterProgress is what a leader knows of its voters' logs.
type voterProgress struct {
	ids, match, sent [maxHintedVoters]uint64
	n                int
}

func (v *voterProgress) add(replica uint64, kind raft.ProgressType, pr tracker.Progress) {
	if kind != raft.ProgressTypePeer {
		return
	}
	if v.n < maxHintedVoters {
		v.ids[v.n], v.match[v.n], v.sent[v.n] = replica, pr.Match, pr.Next-1
	}
	v.n++
}

// hintFor returns the index up to which a majority lacks only this follower, or 0.
func (v *voterProgress) hintFor(follower uint64) uint64 {
	n := v.n
	if n < 2 || n > maxHintedVoters {
		return 0
	}
	at := slices.Index(v.ids[:n], follower)
	if at < 0 {
		return 0
	}
	others := v.match
	others[at] = 0
	slices.Sort(others[:n])
	// n/2 others have it: with this one they are a majority. Of what was not sent, a hint would be of
	// no use, and isRedundant would keep the appends back by which raft finds out that a stream is lost.
	return min(others[n-(majority.Of(n)-1)], v.sent[at])
}

// followHint returns the index that a hint commits on a replica, and the hint that the replica relays.
// The leader's hint counts on this replica's disk, so only the part that is on that disk holds for others.
func followHint(h wire.CommitHint, acked lastAck) (commit uint64, relayed wire.CommitHint) {
	if h.Term != acked.term {
		return 0, wire.CommitHint{}
	}
	commit = min(h.Index, acked.index)
	return commit, wire.CommitHint{Term: h.Term, Index: commit}
}

// hintEcho marks the heartbeat by which raft is told of a commit, and raft's answer to it.
const hintEcho = "hint"

// hintHeartbeat returns the message that has a replica's Raft commit up to an index that followHint has returned.
// It is nil if Raft is that far, or follows another leader or none: what that one decides will be told.
func hintHeartbeat(st raft.BasicStatus, acked lastAck, index uint64) *raftpb.Message {
	if st.GetTerm() != acked.term || st.Lead != acked.to || st.GetCommit() >= index {
		return nil
	}
	return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(acked.to), To: new(st.ID), Term: new(acked.term), Commit: new(index), Context: []byte(hintEcho)}
}
