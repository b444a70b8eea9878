package export

import (
	"bytes"
	"errors"
	"io"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
)

// Machine is a state machine with all the calls that depend on the log.
type Machine interface {
	api.StateMachine
	api.CommitApplier
	api.SessionObserver
	api.TimerHandler
	api.EpochObserver
}

// Replay gives a machine the calls that a subscription would, from an export and the entries after it.
type Replay struct {
	cluster id.Cluster
	machine Machine
	cursor  grouplog.Cursor
}

// NewReplay reads an export into m. It holds the export's log in memory until the snapshot has arrived.
func NewReplay(from io.Reader, cluster id.Cluster, group id.Group, m Machine) (*Replay, error) {
	d, err := newDecoder(from, group, id.Node{})
	if err != nil {
		return nil, err
	}
	s := d.fork.Original
	var entries [][]byte
	for range d.head.LastIndex - s.Index {
		if err := ReadRecord(from, &d.buf); err != nil {
			return nil, err
		}
		entries = append(entries, bytes.Clone(d.buf.Bytes()))
	}
	if s.BaseSet {
		snapshot := &io.LimitedReader{R: from, N: d.head.SnapshotBytes}
		if err := m.Restore(snapshot); err != nil {
			return nil, err
		}
	}
	r := &Replay{cluster: cluster, machine: m, cursor: grouplog.Cursor{State: s, ConsumerHolds: true}}
	for _, e := range entries {
		if _, err := r.Apply(e); err != nil {
			return nil, err
		}
	}
	if !s.BaseSet {
		return nil, errors.New("no program has opened the structure yet")
	}
	return r, nil
}

// State is that after the last entry. The caller must not change it.
func (r *Replay) State() *grouplog.State { return r.cursor.State }

// Position covers the last entry.
func (r *Replay) Position() api.Position { return r.position(position.CallLast) }

func (r *Replay) position(call uint32) api.Position {
	at := r.cursor.State
	return api.Position(position.New(position.Parts{Cluster: r.cluster, Group: at.Group, Index: at.Index, Call: call, Time: at.Clock}))
}

// Apply takes the next encoded entry, and returns the results of its changes. It makes the calls in the
// order of subscription/calls.go.
func (r *Replay) Apply(entry []byte) (results []any, _ error) {
	e, err := raftcodec.DecodeEntry(entry)
	if err != nil {
		return nil, malformed(err)
	}
	d, err := r.cursor.Apply(e)
	at, m := r.cursor.State, r.machine
	switch {
	case err != nil:
		return nil, malformed(err)
	case at.Deleted:
		return nil, api.ErrDeleted
	case !at.BaseSet:
		return nil, nil
	case d.Kind == grouplog.DeliverBase:
		if err := m.Restore(bytes.NewReader(d.Base)); err != nil {
			return nil, err
		}
	}
	commit := func(call uint32, session uint64) api.Commit {
		return api.Commit{
			First: at.Commits + 1 - uint64(len(d.Payloads)), Time: time.Unix(0, at.Clock).UTC(),
			Session: api.SessionID(session), Position: r.position(call), Epoch: at.Epoch.Public(),
		}
	}
	if deadline := m.NextDeadline(); !deadline.IsZero() && !deadline.After(time.Unix(0, at.Clock)) {
		m.OnTimer(commit(position.CallTimer, 0))
	}
	for i, event := range d.Sessions {
		m.OnSession(commit(position.CallFirstSession+uint32(i), event.Session), event.Change())
	}
	if d.Epoch {
		m.OnEpoch(commit(position.CallFirstSession+uint32(len(d.Sessions)), 0))
	}
	if len(d.Payloads) == 0 {
		return nil, nil
	}
	return m.ApplyCommit(commit(position.CallLast, d.Proposer()), d.Payloads), nil
}
