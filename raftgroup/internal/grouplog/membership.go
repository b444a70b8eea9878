package grouplog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/quorum"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// Intent is a ReplicaID that was given out for a node and is not yet a member.
type Intent struct {
	Replica id.Replica
	nonce   [16]byte
	Node    id.Node
	clock   int64
	seed    uint64 // index of the snapshot that it starts behind
}

// newMember is a member that is so new that it may still need the log behind
// the snapshot that it was seeded with.
type newMember struct {
	replica id.Replica
	seed    uint64
	clock   int64 // when it became one
}

// MemberAt is a member and where it is.
type MemberAt struct {
	Replica id.Replica
	Node    id.Node
}

// MaxIntents bounds the ReplicaIDs that were given out and not yet used; the
// oldest is forgotten, which abandons it.
const MaxIntents = 64

// EarlierJoiners returns the nodes that were given a replica ID before r, and still have to start from a snapshot.
func (s *State) EarlierJoiners(r id.Replica, snapshotIndex uint64) map[id.Replica]id.Node {
	joiners := make(map[id.Replica]id.Node)
	for _, i := range s.Intents {
		if i.Replica < r && i.seed == snapshotIndex {
			joiners[i.Replica] = i.Node
		}
	}
	return joiners
}

// abandonIntent gives up a ReplicaID that was not used.
func (s *State) abandonIntent(m *grouppb.IntentAbandon, o *Outcome) {
	copy(o.Nonce[:], m.Nonce)
	n := len(s.Intents)
	s.Intents = slices.DeleteFunc(s.Intents, func(i Intent) bool { return uint64(i.Replica) == m.Replica })
	o.Intent, o.OK = id.Replica(m.Replica), len(s.Intents) < n
}

// applyIntent gives out a ReplicaID.
func (s *State) applyIntent(m *grouppb.ReplicaIntent, o *Outcome) error {
	node, err := id.NodeFromBytes(m.Node)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedEntry, err)
	}
	copy(o.Nonce[:], m.Nonce)
	o.Node = node
	if Level(m.Level) < s.Level {
		return nil
	}
	for k := range s.Intents {
		if i := &s.Intents[k]; i.nonce == o.Nonce && i.Node == node {
			// A retry: the same answer, and the log stays for it as long again.
			i.clock = s.Clock
			o.Intent, o.OK = i.Replica, true
			return nil
		}
	}
	if s.Deleted {
		return nil
	}
	o.Intent, o.OK = s.next, true
	s.next++
	s.Intents = append(s.Intents, Intent{Replica: o.Intent, nonce: o.Nonce, Node: node, clock: s.Clock, seed: m.Seed})
	if len(s.Intents) > MaxIntents {
		s.Intents = slices.Delete(s.Intents, 0, 1)
	}
	return nil
}

// applyConf applies a membership change, or refuses it: a change that adds a
// replica nobody was given the ID of, or that raft's rules forbid, has no
// effect on any replica.
func (s *State) applyConf(e *raftpb.Entry, o *Outcome) error {
	cc, err := decodeConfChange(e)
	if err != nil {
		return err
	}
	var ctx grouppb.ConfContext
	if err := ctx.Unmarshal(cc.GetContext()); err != nil {
		return fmt.Errorf("%w: context of a configuration change: %w", ErrMalformedEntry, err)
	}
	copy(o.Nonce[:], ctx.Nonce)
	if s.Level == LevelBase { // see trustsStamp
		s.Clock = max(s.Clock, ctx.Clock)
	}
	for _, c := range cc.Changes {
		if c.GetType() != raftpb.ConfChangeRemoveNode && !s.MayAdd(c.GetNodeId()) {
			return nil
		}
	}
	next, err := ApplyConfChange(s.Conf, cc)
	if err != nil {
		return nil //nolint:nilerr // refused alike by every replica: the change has no effect
	}
	s.Members = maps.Clone(s.Members)
	for _, c := range cc.Changes {
		r := id.Replica(c.GetNodeId())
		if i := slices.IndexFunc(s.Intents, func(i Intent) bool { return i.Replica == r }); i >= 0 {
			s.Members[r] = s.Intents[i].Node
			s.newMembers = append(s.newMembers, newMember{replica: r, seed: s.Intents[i].seed, clock: s.Clock})
			s.Intents = slices.Delete(s.Intents, i, i+1)
		}
	}
	for _, r := range slices.Sorted(maps.Keys(s.Members)) {
		if !InConf(next, uint64(r)) {
			o.Removed = append(o.Removed, MemberAt{r, s.Members[r]})
			delete(s.Members, r)
		}
	}
	s.newMembers = slices.DeleteFunc(s.newMembers, func(j newMember) bool {
		_, member := s.Members[j.replica]
		return !member || !s.recent(j.clock)
	})
	s.Conf = next
	o.Conf, o.OK = cc, true
	return nil
}

// MayAdd reports whether a replica is a member, or has an ID that was given out and not
// given up since.
func (s *State) MayAdd(replica uint64) bool {
	if _, member := s.Members[id.Replica(replica)]; member {
		return true
	}
	return slices.ContainsFunc(s.Intents, func(i Intent) bool { return uint64(i.Replica) == replica })
}

// seedTime is how long, by the log's clock, the log is kept for a replica that
// was given an ID, and again after it became a member.
const seedTime = 5 * time.Minute

// RecentIntents counts the ReplicaIDs that a node was given within seedTime before clock, and has
// not used. While it fetches a snapshot, it renews the one it has.
func (s *State) RecentIntents(node id.Node, clock int64) (n int) {
	for _, i := range s.Intents {
		if i.Node == node && clock-i.clock < int64(seedTime) {
			n++
		}
	}
	return n
}

// HasIntent reports whether a node was given a ReplicaID under a nonce, and has not used it yet.
func (s *State) HasIntent(node id.Node, nonce [16]byte) bool {
	return slices.ContainsFunc(s.Intents, func(i Intent) bool { return i.Node == node && i.nonce == nonce })
}

// StalestIntent is the unused ReplicaID that has not been asked for for longest, and when it was, by the
// log's clock; 0: there is none.
func (s *State) StalestIntent() (_ id.Replica, asked int64) {
	if len(s.Intents) == 0 {
		return 0, 0
	}
	i := slices.MinFunc(s.Intents, func(a, b Intent) int { return cmp.Compare(a.clock, b.clock) })
	return i.Replica, i.clock
}

func (s *State) recent(clock int64) bool { return s.Clock-clock < int64(seedTime) }

// NeededFrom lowers an index, up to which the log is to be compacted, to what new
// replicas still need. Every replica decides by the log, so that a new leader
// has what the old one promised: a group without subscribers cannot make the
// newer snapshot that would be needed otherwise. Whoever needs more than mayKeep
// allows begins anew.
func (s *State) NeededFrom(index uint64, mayKeep func(from uint64) bool) uint64 {
	lower := func(seed uint64, clock int64) {
		if seed < index && s.recent(clock) && mayKeep(seed) {
			index = seed
		}
	}
	for _, i := range s.Intents {
		lower(i.seed, i.clock)
	}
	for _, j := range s.newMembers {
		lower(j.seed, j.clock)
	}
	return index
}

// ReplicaOn returns the member that lives on a node, if there is one.
// Of several, of which all but one were lost with their disk, it is the newest.
func (s *State) ReplicaOn(node id.Node) (id.Replica, bool) {
	var found id.Replica
	for r, n := range s.Members {
		if n == node {
			found = max(found, r)
		}
	}
	return found, found != 0
}

// Standing says what a replica is, as of this state. That it was removed is
// for good: IDs are given out once, in order, and only a member or one whose
// intent is open can be added. So an answer of a state that is not the newest
// can err towards keeping a replica, and not towards removing it.
// known is false for an ID that was never given out.
func (s *State) Standing(r id.Replica) (_ grouppb.StandingResponse_Standing, known bool) {
	switch {
	case InConf(s.Conf, uint64(r)):
		return grouppb.StandingResponse_MEMBER, true
	case s.MayAdd(uint64(r)):
		return grouppb.StandingResponse_INTENDED, true
	case r == 0 || r >= s.next:
		return 0, false
	}
	return grouppb.StandingResponse_REMOVED, true
}

// MayBeMember reports whether a replica is a member, or may become one, as far as
// this state knows. That it is not, nor will be, is for good: see Standing.
func (s *State) MayBeMember(r id.Replica) bool {
	standing, known := s.Standing(r)
	return !known || standing != grouppb.StandingResponse_REMOVED
}

// OnlyVoters reports whether every member is a voter, and the other way round.
func (s *State) OnlyVoters() bool {
	voters := s.Conf.GetVoters()
	return len(voters) == len(s.Members) && !slices.ContainsFunc(voters, func(v uint64) bool {
		_, member := s.Members[id.Replica(v)]
		return !member
	})
}

// ApplyConfChange computes the membership after a configuration change, as
// raft does, but as a pure function and with an error where raft panics. The
// apply cursor asks it before it tells raft, and delivery cursors use it to
// know the membership as of their own place in the log.
func ApplyConfChange(cs *raftpb.ConfState, cc *raftpb.ConfChangeV2) (*raftpb.ConfState, error) {
	changer := confchange.Changer{Tracker: trackerOf(cs), LastIndex: 1}
	var cfg tracker.Config
	var err error
	if cc.LeaveJoint() {
		cfg, _, err = changer.LeaveJoint()
	} else if autoLeave, ok := cc.EnterJoint(); ok {
		cfg, _, err = changer.EnterJoint(autoLeave, cc.Changes...)
	} else {
		cfg, _, err = changer.Simple(cc.Changes...)
	}
	if err != nil {
		return nil, err
	}
	next := tracker.ProgressTracker{Config: cfg}
	return next.ConfState(), nil
}

// trackerOf is what confchange.Restore makes of a sound membership. That adds one member after the other, and
// copies all of them each time.
func trackerOf(cs *raftpb.ConfState) tracker.ProgressTracker {
	t := tracker.MakeProgressTracker(1, 0)
	set := func(replicas []uint64, learners bool) map[uint64]struct{} {
		if len(replicas) == 0 {
			return nil
		}
		m := make(map[uint64]struct{}, len(replicas))
		for _, r := range replicas {
			m[r], t.Progress[r] = struct{}{}, &tracker.Progress{IsLearner: learners}
		}
		return m
	}
	t.Voters = quorum.JointConfig{set(cs.GetVoters(), false), set(cs.GetVotersOutgoing(), false)}
	t.Learners, t.LearnersNext, t.AutoLeave = set(cs.GetLearners(), true), set(cs.GetLearnersNext(), false), cs.GetAutoLeave()
	return t
}

// CheckConf tells whether raft could restore a membership: it panics if not.
func CheckConf(cs *raftpb.ConfState) error {
	if len(cs.GetVoters()) == 0 {
		return errors.New("a membership without voters")
	}
	// Restore copies all members for each one, so that it is spared the learners, which may be hundreds.
	voting := &raftpb.ConfState{Voters: cs.Voters, VotersOutgoing: cs.VotersOutgoing, LearnersNext: cs.LearnersNext, AutoLeave: cs.AutoLeave}
	learners := slices.Sorted(slices.Values(cs.Learners))
	for i, l := range learners {
		if l == 0 || i > 0 && l == learners[i-1] || InConf(voting, l) {
			return fmt.Errorf("membership %v: learner %d is none, or is listed twice", cs, l)
		}
	}
	changer := confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0), LastIndex: 1}
	cfg, _, err := confchange.Restore(changer, voting)
	if err != nil {
		return fmt.Errorf("membership %v: %w", cs, err)
	}
	restored := tracker.ProgressTracker{Config: cfg}
	return voting.Equivalent(restored.ConfState())
}

// decodeConfChange reads an entry of either of raft's two kinds of
// configuration changes. Raft's own automatic leave has no data.
func decodeConfChange(e *raftpb.Entry) (*raftpb.ConfChangeV2, error) {
	if e.GetType() == raftpb.EntryConfChange {
		var cc raftpb.ConfChange
		if err := proto.Unmarshal(e.GetData(), &cc); err != nil {
			return nil, fmt.Errorf("%w: configuration change: %w", ErrMalformedEntry, err)
		}
		return cc.AsV2(), nil
	}
	cc := new(raftpb.ConfChangeV2)
	if err := proto.Unmarshal(e.GetData(), cc); err != nil {
		return nil, fmt.Errorf("%w: configuration change: %w", ErrMalformedEntry, err)
	}
	return cc, nil
}

// InConf reports whether a replica is a member in any role.
func InConf(cs *raftpb.ConfState, replica uint64) bool {
	for _, set := range [][]uint64{cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing(), cs.GetLearnersNext()} {
		if slices.Contains(set, replica) {
			return true
		}
	}
	return false
}

// IsJoint reports whether a joint change is under way.
func IsJoint(cs *raftpb.ConfState) bool { return len(cs.GetVotersOutgoing()) > 0 }

func encodeConf(cs *raftpb.ConfState) *grouppb.Conf {
	return &grouppb.Conf{
		Voters:         cs.GetVoters(),
		Learners:       cs.GetLearners(),
		VotersOutgoing: cs.GetVotersOutgoing(),
		LearnersNext:   cs.GetLearnersNext(),
		AutoLeave:      cs.GetAutoLeave(),
	}
}

func decodeConf(c *grouppb.Conf) *raftpb.ConfState {
	return &raftpb.ConfState{
		Voters:         c.GetVoters(),
		Learners:       c.GetLearners(),
		VotersOutgoing: c.GetVotersOutgoing(),
		LearnersNext:   c.GetLearnersNext(),
		AutoLeave:      new(c.GetAutoLeave()),
	}
}
