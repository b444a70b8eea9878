package raftgroup

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/export"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// Tail is the end of a group's committed log.
type Tail struct {
	Index     uint64    // covers all that was committed before the request
	Time      time.Time // the leader's log time
	Entries   [][]byte  // the first of those asked for, for Replay.Apply; ask again for the rest
	Compacted bool      // the entries are gone: start over with an export
}

// Tail asks a group's leader for up to about maxBytes of the entries after an index. It needs no replica
// here. Errors are as for Alter.
func (h *Host) Tail(ctx context.Context, group id.Group, after, maxBytes uint64, hints ...id.Node) (Tail, error) {
	s, life := group.Structure, group.Incarnation
	var point grouppb.ReadResponse
	for {
		var found grouppb.EntriesResponse
		leader, err := h.askGroup(ctx, s, hints, wire.MethodRead, &grouppb.ReplicaRequest{Structure: s[:], Birth: life.Birth, Recovery: life.Recovery}, &point)
		if err != nil {
			return Tail{}, fmt.Errorf("read structure %s: %w", s, err)
		}
		tail := Tail{Index: point.Index, Time: time.Unix(0, point.Time)}
		if point.Index <= after || maxBytes == 0 {
			return tail, nil
		}
		req := &grouppb.EntriesRequest{Structure: s[:], Birth: life.Birth, Recovery: life.Recovery, First: after + 1, MaxBytes: maxBytes}
		err = h.env.Ask(ctx, leader, wire.MethodEntries, req, &found)
		tail.Entries, tail.Compacted = found.Entries, len(found.Entries) == 0 && found.Snapshot.GetIndex() > after
		if err == nil && found.Hidden > 0 {
			err = h.env.Sleep(ctx, min(time.Duration(found.Hidden), 2*api.MaxReadDelay))
		}
		if err == nil && (len(tail.Entries) > 0 || tail.Compacted) {
			return tail, nil
		}
		if err := h.env.Sleep(ctx, operatePause/10); err != nil { // the leader has not applied them yet, or has gone
			return Tail{}, fmt.Errorf("read structure %s: %w", s, err)
		}
	}
}

// StoreSnapshot gives the replica here a result of Replay.WriteDueSnapshot, which the group then adopts.
func (h *Host) StoreSnapshot(ctx context.Context, group id.Group, index uint64, content io.Reader) error {
	g := h.registry.replica(group)
	if g == nil {
		return fmt.Errorf("group %s: %w", group, api.ErrUnknownGroup)
	}
	return g.StoreSnapshot(ctx, index, content)
}

// ProbeDisk returns once a small write of a structure's replica here has become durable.
func (h *Host) ProbeDisk(ctx context.Context, s id.Structure) error {
	g, err := h.registry.groupOrWhy(s)
	if err != nil {
		return err
	}
	return g.ProbeDisk(ctx)
}

// ReplayMachine is a state machine that takes all calls of the log.
type ReplayMachine interface {
	api.StateMachine
	api.CommitApplier
	api.SessionObserver
	api.TimerHandler
	api.EpochObserver
}

// Replay keeps a copy of a structure outside its group. It is not safe for concurrent use.
type Replay struct{ inner *export.Replay }

// NewReplay gives m the state of an export. ring is the structure's keyring, or nil if it is not encrypted.
func NewReplay(from io.Reader, cluster id.Cluster, group id.Group, m ReplayMachine, ring *api.Keyring) (*Replay, error) {
	inner, err := export.NewReplay(from, cluster, group, m, ring)
	if err != nil {
		return nil, fmt.Errorf("structure %s: %w", group.Structure, err)
	}
	return &Replay{inner}, nil
}

// Apply takes the next entry of a Tail, and returns the results of its changes.
func (r *Replay) Apply(entry []byte) ([]any, error) { return r.inner.Apply(entry) }

// Seal encrypts a change for a relay, which must propose it as the first change of that session.
// See SubscriptionConfig.Relay.
func (r *Replay) Seal(session api.SessionID, change []byte, random io.Reader) ([]byte, error) {
	return r.inner.Seal(uint64(session), change, filler(random))
}

func filler(random io.Reader) func([]byte) error {
	return func(p []byte) error {
		_, err := io.ReadFull(random, p)
		return err
	}
}

// WriteDueSnapshot writes a snapshot at Position for Host.StoreSnapshot, if one is due and the structure has no
// subscriber that could produce it. It reports whether that is so.
func (r *Replay) WriteDueSnapshot(to io.Writer, random io.Reader) (bool, error) {
	return r.inner.WriteDueSnapshot(to, filler(random))
}

// WriteSnapshot is WriteDueSnapshot for a snapshot that need not be due. It fails if digests contradict the snapshot
// that the copy began with.
func (r *Replay) WriteSnapshot(to io.Writer, random io.Reader) error {
	return r.inner.WriteSnapshot(to, filler(random))
}

// Position covers the last entry.
func (r *Replay) Position() api.Position { return r.inner.Position() }

// FeatureLevel returns that of the group.
func (r *Replay) FeatureLevel() uint32 { return uint32(r.inner.State().Level) }

// Owner returns the node of a live session, or zero.
func (r *Replay) Owner(session api.SessionID) id.Node {
	if s := r.inner.State().Sessions.Live[uint64(session)]; s != nil {
		return s.Node
	}
	return id.Node{}
}
