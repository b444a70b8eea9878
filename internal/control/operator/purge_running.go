package operator

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// The operations of copycat purge on a running node.
var (
	// GetLeftovers lists the replicas that the node keeps and does not use.
	GetLeftovers = nodestatus.Operation[struct{}, Kept]{Path: "/leftovers"}
	// PurgeLeftovers removes some of them. If one is not listed, it removes none.
	PurgeLeftovers = nodestatus.Operation[PurgeRequest, []PurgeRecord]{Path: "/purge"}
)

// Kept is what one node keeps and does not use.
type Kept struct {
	NodeID    string     `json:"node_id"`
	Leftovers []Leftover `json:"leftovers"`
}

// PurgeRequest names leftovers by their numbers in a node's log, which are never used again.
type PurgeRequest struct {
	NodeID string   `json:"node_id"`
	Locals []uint64 `json:"locals"`
	Reason string   `json:"reason"`
}

// Purger is Leftovers and Purge inside a running node.
type Purger struct {
	Dir       *datadir.Dir
	Log       *wal.Log
	Snapshots *snapshot.Store
	Host      *raftgroup.Host
	NameOf    func(ulid string) string
}

// List answers GetLeftovers. It reads only the logs of the unused replicas, which nothing changes.
func (p Purger) List(ctx context.Context, _ struct{}) (Kept, error) {
	in := inspection{r: new(Report), log: p.Log, snaps: p.Snapshots, hasCold: true}
	var groups []Group
	for _, st := range p.Log.Groups() {
		if rec, err := raftgroup.DecodeReplica(st.Meta); err == nil && isShelved(rec.Phase) && ctx.Err() == nil {
			groups = append(groups, in.group(st))
		}
	}
	for _, s := range p.Log.Suspects() {
		groups = append(groups, in.suspect(s))
	}
	for i, g := range groups {
		if g.key.Structure != catalog.ID {
			groups[i].Name = p.Shelf().labelOf(g.key, in.r.catalogs).Name
		}
	}
	for st := range p.Host.Statuses() {
		if st.Role != api.RolePrepared {
			groups = append(groups, Group{
				Structure: st.Group.Structure.String(), Incarnation: st.Group.Incarnation.String(), Replica: uint64(st.Replica),
				Phase: raftgroup.PhaseStarted, Changes: st.Commits,
			})
		}
	}
	return Kept{NodeID: p.Dir.Identity().NodeID, Leftovers: leftovers(groups, "")}, ctx.Err()
}

// Purge answers PurgeLeftovers.
func (p Purger) Purge(ctx context.Context, req PurgeRequest) (done []PurgeRecord, _ error) {
	kept, err := p.List(ctx, struct{}{})
	if err != nil {
		return nil, err
	}
	byLocal := map[uint64]Leftover{}
	for _, l := range kept.Leftovers {
		byLocal[l.Group.Local] = l
	}
	for _, local := range req.Locals {
		l, found := byLocal[local]
		if !found || req.NodeID != kept.NodeID {
			return nil, nodestatus.Refusal(fmt.Sprintf("%v: node %s keeps no unused replica with log number %d of node %q", ErrKept, kept.NodeID, local, req.NodeID))
		}
		delete(byLocal, local)
		done = append(done, PurgeRecord{At: time.Now().UTC(), NodeID: kept.NodeID, Reason: req.Reason, What: l})
	}
	for i, rec := range done {
		err := ctx.Err()
		if err == nil {
			err = rec.carryOut(p.Log, p.Snapshots, func() error { return p.record(rec) })
		}
		if err != nil {
			return nil, fmt.Errorf("%d of %d replicas were removed: %w", i, len(done), err)
		}
	}
	return done, nil
}

// record tells the host and PurgeFile of a replica whose log is gone.
func (p Purger) record(rec PurgeRecord) error {
	if g := rec.What.Group; isShelved(g.Phase) {
		p.Host.ForgetKept(g.key, g.self, g.Phase == raftgroup.PhaseQuarantined)
	}
	line, err := json.Marshal(rec)
	if err != nil {
		return err
	}
	return p.Dir.Append(PurgeFile, append(line, '\n'))
}
