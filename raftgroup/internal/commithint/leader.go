package commithint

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

// Leader is what a leader tells its followers in its term. Owned by the step.
type Leader struct {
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

// NoteProposals notes that a follower has passed a user's proposals on.
func (h *Leader) NoteProposals(m *raftpb.Message) {
	if wire.IsBatch(m) {
		h.of(m.GetFrom()).idle = 0
	}
}

// Tick looks who still waits for commits.
func (h *Leader) Tick(st *grouplog.State, self id.Node, centers map[id.Node]string) {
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

// Reach is how much of the log followers may have applied before this leader knows that it is
// committed.
func (h *Leader) Reach(term uint64) uint64 {
	if h.term != term {
		return 0
	}
	return h.newest
}

// find returns what is noted of a follower; nil: it does not wait for commits.
func (h *Leader) find(follower uint64) *hintedFollower {
	for i := range h.followers {
		if f := &h.followers[i]; f.replica == follower {
			return f
		}
	}
	return nil
}

// of is find that notes a follower which is not known yet.
func (h *Leader) of(follower uint64) *hintedFollower {
	if f := h.find(follower); f != nil {
		return f
	}
	h.followers = append(h.followers, hintedFollower{replica: follower})
	return &h.followers[len(h.followers)-1]
}

// IsRedundant reports whether an append only tells a follower of a commit that it finds
// out by itself. If the hint was lost, the next heartbeat tells it. What raft sends
// again has to go: it wants to know what was lost.
func (h *Leader) IsRedundant(m *raftpb.Message) bool {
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

// IsIdle reports whether no follower waits for commits.
func (h *Leader) IsIdle() bool { return len(h.followers) == 0 }

// Advance tells each follower that waits for commits up to where the log lacks only that follower's disk,
// if that is news. It needs MayHint.
func (h *Leader) Advance(voters *Voters, term, commit uint64, tell func(follower id.Replica, index uint64)) {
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

// MayHint reports whether the leader of term may send hints, given the membership and the term that it has applied.
// In a joint membership two majorities would have to agree. And until an entry of this term is committed, a follower
// with part of the hinted range would commit an entry of an earlier term, which a majority does not make safe.
func MayHint(conf *raftpb.ConfState, appliedTerm, term uint64) bool {
	return !grouplog.IsJoint(conf) && appliedTerm == term
}

// Voters is what a leader knows of its voters' logs.
type Voters struct {
	ids, match, sent [maxHintedVoters]uint64
	n                int
}

// Add takes one member's progress, as RawNode.WithProgress reports it. Learners do not count.
func (v *Voters) Add(replica uint64, kind raft.ProgressType, pr tracker.Progress) {
	if kind != raft.ProgressTypePeer {
		return
	}
	if v.n < maxHintedVoters {
		v.ids[v.n], v.match[v.n], v.sent[v.n] = replica, pr.Match, pr.Next-1
	}
	v.n++
}

// hintFor returns the index up to which a majority lacks only this follower, or 0.
func (v *Voters) hintFor(follower uint64) uint64 {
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
	// no use, and IsRedundant would keep the appends back by which raft finds out that a stream is lost.
	return min(others[n-(majority.Of(n)-1)], v.sent[at])
}
