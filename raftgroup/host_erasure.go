package raftgroup

import (
	"maps"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/takesnapshot"
	"github.com/copycat-replication/copycat/wal"
)

// keptErasures is how many erasures are remembered before those that are no longer pending are forgotten.
const keptErasures = 256

// formerErasures holds the WAL's erasures that callers of Compact await on a node without a replica of their structure.
// Without this list, a caller would await another erasure whenever the node has removed any replica since its last poll.
type formerErasures struct {
	mu      sync.Mutex
	awaited map[dropCall]*wal.Erasure
}

// dropCall identifies the polls of one Compact.
type dropCall struct {
	group   id.Group
	through uint64
}

// eraseFormerReplicas answers a poll. The node does not remember which structures it has had, so it erases all removed
// replicas from the WAL. A node that cannot write is excused like one that is down, because it may never have had a copy.
func (h *Host) eraseFormerReplicas(call dropCall) *grouppb.TakeSnapshotResponse {
	resp, err := takesnapshot.AnswerDrop(h.formerErasure(call))
	if err != nil {
		h.env.Logger.Warn("the WAL keeps the entries of removed replicas despite a Compact", "structure", call.group.Structure, "error", err)
		resp = &grouppb.TakeSnapshotResponse{Dropped: true}
	}
	if resp.Dropped {
		h.erasures.forget(call)
	}
	return resp
}

// formerErasure returns the erasure that a call awaits. A replica that stays parked is not removed from the WAL,
// so the entries before its snapshot need a request of their own.
func (h *Host) formerErasure(call dropCall) *wal.Erasure {
	if g := h.parked.of(call.group.Structure); g != nil {
		if erasure, err := h.env.Log.Erase(g.LocalID(), g.DescribeParked().Snapshot); err == nil {
			return erasure
		}
		// The replica was removed meanwhile, or the WAL has failed.
	}
	return h.erasures.await(call, h.env.Log)
}

func (f *formerErasures) await(call dropCall, log api.LogStore) *wal.Erasure {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.awaited[call] == nil {
		if len(f.awaited) >= keptErasures {
			maps.DeleteFunc(f.awaited, func(_ dropCall, e *wal.Erasure) bool { return !e.Pending() })
		}
		lazymap.Put(&f.awaited, call, log.EraseRemoved())
	}
	return f.awaited[call]
}

func (f *formerErasures) forget(call dropCall) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.awaited, call)
}
