package grouplog

import (
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
)

// A state's version is one more than its feature level, so an older binary refuses fields that it would drop.
const stateVersion = 1 + uint32(MaxLevel)

// Clone returns an independent copy, for a delivery cursor to run on with.
func (s *State) Clone() (*State, error) { return DecodeState(s.Group, s.Encode()) }

// Encode is what a snapshot has in its head.
func (s *State) Encode() []byte {
	m := grouppb.State{
		Version: 1 + uint32(s.Level), Index: s.Index, Term: s.Term, Commits: s.Commits, Bytes: s.bytes, Clock: s.Clock,
		BaseSet: s.BaseSet, Conf: encodeConf(s.Conf), Members: api.EncodeMembers(s.Members), NextReplica: uint64(s.next),
		Options: s.Options.Encode(), Deleted: s.Deleted, Digests: s.Digests.Encode(), Epoch: s.Epoch.encode(),
		ReadDelay:  s.ReadDelay.encode(),
		Encryption: s.Encryption.encode(),
	}
	s.Sessions.encode(&m)
	for _, i := range s.Intents {
		m.Intents = append(m.Intents, &grouppb.Intent{Replica: uint64(i.Replica), Nonce: i.nonce[:], Node: i.Node[:], Clock: i.clock, Seed: i.seed})
	}
	for _, j := range s.newMembers {
		m.Joining = append(m.Joining, &grouppb.Joining{Replica: uint64(j.replica), Seed: j.seed, Clock: j.clock})
	}
	if s.Announced.Ref.Index != 0 {
		m.Announced, m.AnnouncedBy, m.AnnouncedBytes = EncodeRef(s.Announced.Ref), s.Announced.Node[:], s.Announced.bytes
	}
	if r := s.Request; r != nil {
		m.RequestIndex, m.RequestSession, m.RequestAttempt, m.RequestClock = r.Index, r.Session, r.Attempt, r.clock
		m.RequestCommits, m.RequestBytes = r.commits, r.bytes
	}
	return Marshal(&m)
}

// DecodeState reads what Encode has written, and checks that a replica could go on from it.
func DecodeState(group id.Group, data []byte) (*State, error) {
	var m grouppb.State
	if err := m.Unmarshal(data); err != nil {
		return nil, fmt.Errorf("group %s: applied state: %w", group, err)
	}
	if m.Version > stateVersion {
		return nil, fmt.Errorf("%w: group %s: applied state of format %d", ErrNewerFormat, group, m.Version)
	}
	if m.Version == 0 {
		return nil, fmt.Errorf("%w: group %s: applied state without a version", ErrMalformedEntry, group)
	}
	s := &State{
		Group: group, Index: m.Index, Term: m.Term, Commits: m.Commits, bytes: m.Bytes, Clock: m.Clock, BaseSet: m.BaseSet,
		Conf: decodeConf(m.Conf), next: id.Replica(m.NextReplica), Options: decodeOptions(m.Options), Deleted: m.Deleted, Level: Level(m.Version - 1),
		Epoch: decodeEpoch(m.Epoch), ReadDelay: decodeReadDelay(m.ReadDelay),
	}
	err := CheckConf(s.Conf)
	if err != nil {
		return nil, fmt.Errorf("%w: group %s: applied state: %w", ErrMalformedEntry, group, err)
	}
	if err = s.Sessions.decode(&m); err != nil {
		return nil, fmt.Errorf("group %s: applied state: %w", group, err)
	}
	if s.Digests, err = divergence.DecodeTally(m.Digests); err != nil {
		return nil, fmt.Errorf("%w: group %s: applied state: %w", ErrMalformedEntry, group, err)
	}
	if s.Encryption, err = decodeEncryption(m.Encryption); err != nil {
		return nil, fmt.Errorf("group %s: applied state: %w", group, err)
	}
	if s.Members, err = DecodeMembers(m.Members); err != nil {
		return nil, fmt.Errorf("group %s: applied state: %w", group, err)
	}
	for _, i := range m.Intents {
		node, err := id.NodeFromBytes(i.Node)
		if err != nil {
			return nil, fmt.Errorf("group %s: applied state: %w", group, err)
		}
		in := Intent{Replica: id.Replica(i.Replica), Node: node, clock: i.Clock, seed: i.Seed}
		copy(in.nonce[:], i.Nonce)
		s.Intents = append(s.Intents, in)
	}
	for _, j := range m.Joining {
		s.newMembers = append(s.newMembers, newMember{replica: id.Replica(j.Replica), seed: j.Seed, clock: j.Clock})
	}
	if m.Announced != nil {
		if s.Announced.Ref, err = DecodeRef(m.Announced); err != nil {
			return nil, fmt.Errorf("group %s: applied state: %w", group, err)
		}
		copy(s.Announced.Node[:], m.AnnouncedBy)
		s.Announced.bytes = m.AnnouncedBytes
	}
	if m.RequestIndex != 0 {
		s.Request = &SnapshotRequest{
			Index: m.RequestIndex, Session: m.RequestSession, Attempt: m.RequestAttempt, clock: m.RequestClock,
			commits: m.RequestCommits, bytes: m.RequestBytes,
		}
	}
	return s, nil
}

// DecodeMembers reads what EncodeMembers has written.
func DecodeMembers(from []*grouppb.Member) (map[id.Replica]id.Node, error) {
	members := make(map[id.Replica]id.Node, len(from))
	for _, m := range from {
		node, err := id.NodeFromBytes(m.Node)
		if err != nil {
			return nil, err
		}
		members[id.Replica(m.Replica)] = node
	}
	return members, nil
}

// EncodeRef makes a message of a snapshot's identity.
func EncodeRef(r SnapshotRef) *grouppb.SnapshotRef {
	return &grouppb.SnapshotRef{Index: r.Index, Term: r.Term, Commits: r.Commits, Maker: r.Maker, Size_: r.Size, Checksum: r.Checksum[:]}
}

// DecodeRef reads what EncodeRef has written; of nil, the zero one.
func DecodeRef(m *grouppb.SnapshotRef) (SnapshotRef, error) {
	if m == nil {
		return SnapshotRef{}, nil
	}
	r := SnapshotRef{Index: m.Index, Term: m.Term, Commits: m.Commits, Maker: m.Maker, Size: m.Size_}
	if len(m.Checksum) != len(r.Checksum) || m.Size_ < 0 {
		return r, fmt.Errorf("%w: snapshot reference with a checksum of %d bytes", ErrMalformedEntry, len(m.Checksum))
	}
	copy(r.Checksum[:], m.Checksum)
	return r, nil
}
