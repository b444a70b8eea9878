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

// ReplayMachine is a state machine that takes all calls of the log. See [export.Machine].
type ReplayMachine = export.Machine

// Replay keeps a copy of a structure outside its group. It is not safe for concurrent use. See [export.Replay].
type Replay = export.Replay

// NewReplay gives m the state of an export. ring is the structure's keyring, or nil if it is not encrypted.
func NewReplay(from io.Reader, cluster id.Cluster, group id.Group, m ReplayMachine, ring *api.Keyring) (*Replay, error) {
	r, err := export.NewReplay(from, cluster, group, m, ring)
	if err != nil {
		return nil, fmt.Errorf("structure %s: %w", group.Structure, err)
	}
	return r, nil
}
