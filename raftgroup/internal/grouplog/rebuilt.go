package grouplog

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// applyRebuilt makes one replica the only member.
func (s *State) applyRebuilt(m *grouppb.Rebuilt, o *Outcome) error {
	node, err := id.NodeFromBytes(m.Node)
	if err != nil || m.Replica == 0 {
		return fmt.Errorf("%w: rebuilt around replica %d: %w", ErrMalformedEntry, m.Replica, err)
	}
	o.Node, o.OK, o.EndedTTL = node, true, s.Sessions.LongestTTL()
	for _, live := range s.Sessions.Sorted() {
		if s.Sessions.end(live.ID) {
			o.Ended = append(o.Ended, live.ID)
		}
	}
	for _, cc := range toSole(s.Conf, m.Replica) {
		next, err := ApplyConfChange(s.Conf, cc)
		if err != nil {
			return fmt.Errorf("%w: rebuilt around replica %d: %w", ErrMalformedEntry, m.Replica, err)
		}
		s.Conf = next
		o.Rebuilt = append(o.Rebuilt, cc)
	}
	s.Members = map[id.Replica]id.Node{id.Replica(m.Replica): node}
	s.next = max(s.next, id.Replica(m.Replica)+1)
	s.Intents, s.newMembers, s.Request = nil, nil, nil
	return nil
}

// toSole says how a membership becomes that of one voter, in steps that raft
// takes: out of a joint one, into another, and out again.
func toSole(conf *raftpb.ConfState, sole uint64) []*raftpb.ConfChangeV2 {
	var out []*raftpb.ConfChangeV2
	if IsJoint(conf) {
		out = append(out, &raftpb.ConfChangeV2{})
	}
	change := &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum()}
	single := func(t raftpb.ConfChangeType, r uint64) {
		change.Changes = append(change.Changes, &raftpb.ConfChangeSingle{Type: t.Enum(), NodeId: new(r)})
	}
	if !slices.Contains(conf.GetVoters(), sole) {
		single(raftpb.ConfChangeAddNode, sole)
	}
	others := slices.Concat(conf.GetVoters(), conf.GetLearners(), conf.GetLearnersNext())
	slices.Sort(others)
	for _, r := range slices.Compact(others) {
		if r != sole {
			single(raftpb.ConfChangeRemoveNode, r)
		}
	}
	if len(change.Changes) > 0 {
		out = append(out, change, &raftpb.ConfChangeV2{})
	}
	return out
}
