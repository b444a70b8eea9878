package grouplog

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// Fork rewrites a group's history for a new group whose only member is replica 1 on one node. State
// machines get the same calls at the same indexes and log times. The original's members and snapshot
// files are erased, so that no replica of the fork ever addresses them.
type Fork struct {
	Original *State // advanced by Rewrite
	Node     id.Node
}

// Base returns the fork's equivalent of the original's current state.
func (f Fork) Base() (*State, error) {
	s, err := f.Original.Clone()
	if err != nil {
		return nil, err
	}
	sole := NewState(s.Group, map[id.Replica]id.Node{1: f.Node}, s.Options)
	s.Conf, s.Members, s.next = sole.Conf, sole.Members, sole.next
	s.Intents, s.newMembers, s.Announced, s.Digests = nil, nil, Announcement{}, nil
	s.Encryption = s.Encryption.forked()
	return s, nil
}

// Rewrite applies the original's next entry, and returns the fork's entry for that index.
func (f Fork) Rewrite(e *raftpb.Entry) (*raftpb.Entry, error) {
	o, err := f.Original.Apply(e)
	if err != nil {
		return nil, err
	}
	// Abandoning replica 0 has no effect except on log time.
	kind, body := KindIntentAbandon, Record(&grouppb.IntentAbandon{})
	switch o.Kind {
	case KindNone, KindReplicaIntent, KindIntentAbandon, KindSnapshotRequest, KindSnapshotAnnounce, KindDigest, KindKeyRelease:
	case KindFeatureLevel:
		if o.OK {
			kind, body = o.Kind, f.Original.Raise(f.Original.Level, f.Node)
		}
	case KindRebuilt: // it has ended sessions
		kind, body = o.Kind, &grouppb.Rebuilt{Replica: 1, Node: f.Node[:]}
	default:
		return e, nil
	}
	return f.entry(e.GetIndex(), kind, body), nil
}

// Finish returns the entries that follow the original's last one. They expire its sessions, and announce
// the fork's snapshot unless that is zero.
func (f Fork) Finish(snapshot SnapshotRef) (entries []*raftpb.Entry) {
	add := func(kind Kind, body Record) {
		entries = append(entries, f.entry(f.Original.Index+1+uint64(len(entries)), kind, body))
	}
	for _, s := range f.Original.Sessions.Sorted() {
		add(KindSessionExpire, &grouppb.SessionExpire{Session: s.ID, Last: s.Last})
	}
	if snapshot.Index != 0 {
		add(KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{Ref: EncodeRef(snapshot), Node: f.Node[:]})
	}
	// A snapshot without an incarnation is part of the format from level 1 on.
	if snapshot.Index != 0 && f.Original.Group.Incarnation.Birth == 0 && f.Original.Level == LevelBase {
		add(KindFeatureLevel, &grouppb.FeatureLevel{Level: uint32(LevelExtended), Nodes: [][]byte{f.Node[:]}})
	}
	return entries
}

// entry encodes a record with the original's current term and log time.
func (f Fork) entry(index uint64, kind Kind, body Record) *raftpb.Entry {
	data := EncodeRecord(kind, body)
	if f.Original.Level == LevelBase {
		StampClock(data, f.Original.Clock)
	} else {
		StampVerified(data, f.Original.Clock)
	}
	return &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: new(f.Original.Term), Index: new(index), Data: data}
}

// LogBytes estimates the size of all entries up to the state's index.
func (s *State) LogBytes() int64 { return int64(s.bytes + 4*s.Commits + s.Index*batchHeaderSize) }
