package raftgroup

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// Aside is a replica that the log store has set aside, because its log cannot
// be proven whole, or that contradicts its group: it is kept, and neither votes nor serves.
type Aside struct {
	Group   id.Group   // zero: what is left does not tell
	Replica id.Replica // 0: what is left does not tell
	Why     string
	File    string // base name of a segment of the log; "" if not known any more
	Offset  int64  // in File; -1: not known
	// Contradicts says that its log is intact: Quarantined has the details.
	Contradicts bool
}

// Aside lists the replicas that were set aside.
func (h *Host) Aside() []Aside {
	var out []Aside
	for _, s := range h.env.Log.Suspects() {
		a := Aside{Why: s.Why, File: s.File, Offset: s.Offset}
		if meta, genesis, err := wire.DecodeReplica(s.Meta); err == nil {
			a.Group, a.Replica = genesis.Group, id.Replica(meta.Replica)
		}
		out = append(out, a)
	}
	for _, q := range h.Quarantined() {
		out = append(out, Aside{Group: q.Group, Replica: q.Replica, Why: q.Err().Error(), Offset: -1, Contradicts: true})
	}
	return out
}

// SetAside lists the groups whose replica here the log store has set aside,
// because it cannot be proven whole: it is kept, and not used any more.
func (h *Host) SetAside() []id.Group {
	var out []id.Group
	seen := make(map[id.Group]bool)
	for _, s := range h.env.Log.Suspects() {
		if key, ok := suspectKey(s); ok && !seen[key] {
			out, seen[key] = append(out, key), true
		}
	}
	return out
}

// suspectKey tells of which group a replica is that was set aside, if it had been started.
func suspectKey(s wal.Suspect) (id.Group, bool) {
	meta, genesis, err := wire.DecodeReplica(s.Meta)
	return genesis.Group, err == nil && meta.Phase == grouppb.Replica_STARTED
}

// removeSetAside removes what is kept of replicas that were set aside.
func (h *Host) removeSetAside(key id.Group) error {
	for _, s := range h.env.Log.Suspects() {
		if k, ok := suspectKey(s); !ok || k != key {
			continue
		}
		if err := h.env.Write(wal.Update{Group: s.Group, Remove: true}); err != nil {
			return fmt.Errorf("group %s: remove replica %d, which was set aside: %w", key, s.Group, err)
		}
		if err := h.env.Snapshots.RemoveGroup(s.Group); err != nil {
			return fmt.Errorf("group %s: remove snapshots of replica %d, which was set aside: %w", key, s.Group, err)
		}
	}
	return nil
}

// replaceSetAside gets new replicas in place of those that the log store has set aside:
// they cannot be proven current, so they neither vote nor serve, and their
// ReplicaIDs are not used again. What is left of them stays on disk.
func (h *Host) replaceSetAside() {
	for _, s := range h.env.Log.Suspects() {
		meta, genesis, err := wire.DecodeReplica(s.Meta)
		if err != nil {
			h.env.Logger.Error("replica set aside, and not known which", "local", s.Group, "why", s.Why, "error", err)
			continue
		}
		h.env.Logger.Error("replica set aside: its log cannot be proven whole; getting a new one",
			"group", genesis.Group.String(), "replica", meta.Replica, "why", s.Why, "file", s.File, "offset", s.Offset)
		if meta.Phase != grouppb.Replica_STARTED {
			continue
		}
		if err := h.Join(genesis.Group.Structure, id.Node{}); err != nil {
			h.env.Logger.Error("no new replica", "group", genesis.Group.String(), "error", err)
		}
	}
}

// Quarantined lists the replicas here that were quarantined for contradicting their groups.
func (h *Host) Quarantined() []api.Quarantine {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.registry.quarantined)
}

func (reg *registry) KeepQuarantined(q api.Quarantine) {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	reg.quarantined = append(reg.quarantined, q)
}

// Conflicts lists the conflicts of the last ten minutes. Those of a replica that was quarantined
// here are left out: Quarantined lists it.
func (h *Host) Conflicts() []api.Conflict { return h.rt.Conflicts.List(h.env.Clock.Now()) }

// explainConflict adds a disputed conflict to the error of a read that gave up.
func (h *Host) explainConflict(s id.Structure, err error) error {
	for _, c := range h.Conflicts() {
		if c.Group.Structure == s && c.Disputed {
			return fmt.Errorf("%w: %w", err, c.Err)
		}
	}
	return err
}
