package raftgroup

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// ReplicaRecord is what a node keeps about its replica beside the log: the
// metadata of a group in the log store, for who looks at a data directory.
type ReplicaRecord struct {
	Version  uint32
	Group    id.Group
	Replica  id.Replica
	Phase    string                 // PhaseStarted, or one beside it
	First    map[id.Replica]id.Node // the members that the group was born with
	Options  api.Options            // that it was born with
	Snapshot snapshot.Ref           // the newest one held; zero: none
	Previous snapshot.Ref           // the one before
	// Quarantine says why the replica is in PhaseQuarantined; nil in any other phase.
	Quarantine *api.Quarantine
}

// OutlineEntry is the wal.Options.Outline of a host's log. With it, replicas replay large batches without reading them again.
func OutlineEntry(typ raftpb.EntryType, data []byte) []byte { return grouplog.Outline(typ, data) }

// DecodeReplica reads the metadata of a group in the log store.
func DecodeReplica(meta []byte) (ReplicaRecord, error) {
	m, genesis, err := wire.DecodeReplica(meta)
	if err != nil {
		return ReplicaRecord{}, err
	}
	r := ReplicaRecord{
		Version: m.Version, Group: genesis.Group, Replica: id.Replica(m.Replica), Phase: phaseName(&m),
		First: genesis.Members, Options: genesis.Options,
	}
	if m.Phase == grouppb.Replica_SUPERSEDED && m.Quarantine != nil {
		r.Phase, r.Quarantine = PhaseQuarantined, new(wire.DecodeQuarantine(r.Group, r.Replica, m.Quarantine))
	}
	if r.Snapshot, err = grouplog.DecodeRef(m.Snapshot); err != nil {
		return ReplicaRecord{}, fmt.Errorf("replica record: %w", err)
	}
	if r.Previous, err = grouplog.DecodeRef(m.Previous); err != nil {
		return ReplicaRecord{}, fmt.Errorf("replica record: %w", err)
	}
	return r, nil
}

// LogView is what a replica's log says, as of one index.
type LogView struct {
	Index    uint64
	Commits  uint64 // N
	Voters   map[id.Replica]id.Node
	Outgoing map[id.Replica]id.Node // the voters before, while the membership changes
	Learners map[id.Replica]id.Node
	Sessions int
	Deleted  bool
	Clock    time.Time // the leader's clock
	Rebuilt  []Rebuild // as far as they stand in the log that is left; From and To have the recovery number alone
}

// readStep is how many bytes of log ReadLog wants at a time.
const readStep = 4 << 20

// ReadLog applies a replica's log up to an index, and says what it comes to.
// state is that in the head of the replica's snapshot, nil if it has none;
// entries reads the log, as wal.Log.Entries does.
func ReadLog(r ReplicaRecord, state []byte, to uint64, entries func(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error)) (LogView, error) {
	return ReadChanges(r, state, to, entries, Changes{})
}

// Changes are what ReadChanges hands out, from one goroutine and in the order of
// the log. The bytes belong to the receiver; an error ends the reading with it. Both may be nil.
type Changes struct {
	Base   func(base []byte) error             // what the group was founded with
	Change func(n uint64, change []byte) error // with its N
}

// ReadChanges is ReadLog, and hands out what a subscriber would get behind the
// replica's snapshot. Where that was made within an entry, changes that it holds
// come too: their N is not above that of the snapshot.
func ReadChanges(r ReplicaRecord, state []byte, to uint64, entries func(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error), changes Changes) (LogView, error) {
	s := grouplog.NewState(r.Group, r.First, r.Options)
	if state != nil {
		var err error
		if s, err = grouplog.DecodeState(r.Group, state); err != nil {
			return LogView{}, err
		}
	}
	var rebuilt []Rebuild
	for s.Index < to {
		some, err := entries(s.Index+1, to+1, readStep)
		if err == nil && len(some) == 0 {
			err = fmt.Errorf("group %s: no entry %d", r.Group, s.Index+1)
		}
		if err != nil {
			return viewOf(s, rebuilt), err
		}
		for _, e := range some {
			o, err := s.Apply(e)
			if err != nil {
				return viewOf(s, rebuilt), err
			}
			if err := changes.hand(o); err != nil {
				return viewOf(s, rebuilt), err
			}
			if o.Kind == grouplog.KindRebuilt {
				rebuilt = append(rebuilt, rebuildOf(e.GetData()))
			}
		}
	}
	return viewOf(s, rebuilt), nil
}

func (c *Changes) hand(o grouplog.Outcome) error {
	switch {
	case c.Base != nil && o.Kind == grouplog.KindBase && o.OK:
		return c.Base(slices.Clone(o.Base))
	case c.Change != nil && o.Kind == grouplog.KindBatch && o.Verdict == grouplog.VerdictCounts:
		for i, change := range grouplog.CopyPayloads(nil, &o.Batch, o.From) {
			if err := c.Change(o.FirstN+uint64(i), change); err != nil {
				return err
			}
		}
	}
	return nil
}

// rebuildOf reads an entry that the state has applied.
func rebuildOf(data []byte) Rebuild {
	var m grouppb.Rebuilt
	if err := grouplog.DecodeRecord(data, &m); err != nil {
		return Rebuild{}
	}
	r := Rebuild{
		From: id.Incarnation{Recovery: m.OldRecovery}, To: id.Incarnation{Recovery: m.Recovery},
		Replica: id.Replica(m.Replica), At: time.Unix(0, m.At), Reason: m.Reason,
	}
	copy(r.Node[:], m.Node)
	return r
}

// viewOf says what a state comes to.
func viewOf(s *grouplog.State, rebuilt []Rebuild) LogView {
	v := LogView{
		Index: s.Index, Commits: s.Commits, Sessions: len(s.Sessions.Live),
		Deleted: s.Deleted, Clock: time.Unix(0, s.Clock), Rebuilt: rebuilt,
	}
	some := func(replicas []uint64) map[id.Replica]id.Node {
		out := make(map[id.Replica]id.Node, len(replicas))
		for _, r := range replicas {
			out[id.Replica(r)] = s.Members[id.Replica(r)]
		}
		return out
	}
	v.Voters, v.Outgoing = some(s.Conf.GetVoters()), some(s.Conf.GetVotersOutgoing())
	v.Learners = some(slices.Concat(s.Conf.GetLearners(), s.Conf.GetLearnersNext()))
	return v
}
