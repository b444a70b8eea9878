package wire

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// CommitHint says that all up to an index of a term's log is committed once the receiver has it
// on disk.
type CommitHint struct{ Term, Index uint64 }

// IsNewer compares by term, then by index.
func (h CommitHint) IsNewer(than CommitHint) bool {
	return h.Term > than.Term || h.Term == than.Term && h.Index > than.Index
}

const commitHintSize = 1 + 8 + 8

// EncodeCommitHint returns the payload of a commit hint.
func EncodeCommitHint(term, index uint64) []byte {
	b := append(make([]byte, 0, commitHintSize), KindCommitHint)
	b = binary.BigEndian.AppendUint64(b, term)
	return binary.BigEndian.AppendUint64(b, index)
}

// DecodeCommitHint reads a hint. One for another replica says nothing of this one's disk: a node
// that has lost its own may have a new replica, while the one before it still counts as a voter.
func DecodeCommitHint(m api.Message, payload []byte, self id.Replica) (CommitHint, error) {
	if len(payload) != commitHintSize || m.To != self {
		return CommitHint{}, fmt.Errorf("%w: group %s: commit hint of %d bytes from replica %d to %d", ErrBadMessage, m.Group, len(payload), m.From, m.To)
	}
	return CommitHint{Term: binary.BigEndian.Uint64(payload[1:]), Index: binary.BigEndian.Uint64(payload[9:])}, nil
}

// ToldMembership is what another replica has applied, and its term then.
type ToldMembership struct {
	Term    uint64
	Applied *raftpb.SnapshotMetadata
}

// DecodeMembership reads what tellMembership has written.
func DecodeMembership(m api.Message, payload []byte, self id.Replica) (ToldMembership, error) {
	term, n := binary.Uvarint(payload[1:])
	told := ToldMembership{Term: term, Applied: &raftpb.SnapshotMetadata{}}
	if n <= 0 || m.To != self || proto.Unmarshal(payload[1+n:], told.Applied) != nil ||
		told.Applied.GetConfState() == nil || told.Applied.GetTerm() > term || max(term, told.Applied.GetIndex()) > MaxNumber {
		return ToldMembership{}, fmt.Errorf("%w: group %s: membership from replica %d to %d", ErrBadMessage, m.Group, m.From, m.To)
	}
	return told, nil
}

// ToldSnapshot is one that a replica is to start behind on another's word, and not by its leader's offer.
// It must start in the term of who has told it. Raft answers an append from before the commit index with
// "I have all up to there", unseen; a leader from before the term in which that was committed may have
// other entries there, and would count this replica for them.
type ToldSnapshot struct {
	snapshot.Ref
	ToldIn uint64 // never less than Term
}

// DecodeTold reads a snapshot and its teller's term, which an older binary leaves out.
func DecodeTold(m *grouppb.SnapshotRef, term uint64) (ToldSnapshot, error) {
	ref, err := grouplog.DecodeRef(m)
	if err == nil && term > MaxNumber {
		err = fmt.Errorf("%w: snapshot told in term %d", ErrBadMessage, term)
	}
	return ToldSnapshot{Ref: ref, ToldIn: max(term, ref.Term)}, err
}

// DecodeOffer reads which snapshot raft's message offers, and who has its file.
func DecodeOffer(m *raftpb.Message) (snapshot.Ref, id.Node, error) {
	var offer grouppb.SnapshotOffer
	if err := Decode(m.GetSnapshot().GetData(), &offer); err != nil {
		return snapshot.Ref{}, id.Node{}, err
	}
	ref, err := grouplog.DecodeRef(offer.Ref)
	if err != nil {
		return ref, id.Node{}, err
	}
	holder, err := id.NodeFromBytes(offer.Holder)
	if err != nil {
		return ref, holder, err
	}
	md := m.GetSnapshot().GetMetadata()
	if ref.Index != md.GetIndex() || ref.Term != md.GetTerm() {
		return ref, holder, fmt.Errorf("%w: snapshot %d/%d offered as %d/%d", ErrBadMessage, ref.Index, ref.Term, md.GetIndex(), md.GetTerm())
	}
	return ref, holder, nil
}

// CheckOffer refuses an offer that names another membership than the file: raft
// takes the one, the applied state the other, and the replica would stop at the
// next change.
func CheckOffer(m *raftpb.Message, s *grouplog.State) error {
	if conf := m.GetSnapshot().GetMetadata().GetConfState(); conf.Equivalent(s.Conf) != nil {
		return fmt.Errorf("%w: snapshot offered with the membership %v, its file says %v", ErrBadMessage, conf, s.Conf)
	}
	return nil
}

// DecodeEntries checks that entries are the ones that were asked for: one
// follows the other, from first on, of a term or later ones.
func DecodeEntries(data [][]byte, first, term uint64) ([]*raftpb.Entry, error) {
	out := make([]*raftpb.Entry, 0, len(data))
	for i, b := range data {
		e := new(raftpb.Entry)
		if err := proto.Unmarshal(b, e); err != nil {
			return nil, fmt.Errorf("%w: entry: %w", ErrBadMessage, err)
		}
		if e.GetIndex() != first+uint64(i) || e.GetTerm() < term {
			return nil, fmt.Errorf("%w: entry %d of term %d instead of %d behind term %d", ErrBadMessage, e.GetIndex(), e.GetTerm(), first+uint64(i), term)
		}
		term = e.GetTerm()
		out = append(out, e)
	}
	return out, nil
}
