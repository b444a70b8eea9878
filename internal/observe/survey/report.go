package survey

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/sys/release"
	"github.com/copycat-replication/copycat/internal/text/redact"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// pingTimeout bounds how long a silent peer delays a report.
const pingTimeout = time.Second

// Serve answers a call of rpc.MethodReport.
func (v *Surveyor) Serve(ctx context.Context) ([]byte, error) { return v.report(ctx).Encode() }

// report describes this node. It reads the statuses that the replicas have published, and wakes none.
func (v *Surveyor) report(ctx context.Context) *clusterstatus.Report {
	conditions := v.Health.Conditions()
	for i, c := range conditions {
		conditions[i].Cause = withoutProgramText(c.Cause, v.NameOf)
	}
	r := &clusterstatus.Report{Conditions: clusterstatus.Condense(v.Dir.Identity().NodeID, health.Wire(conditions)), Events: v.Events.Events()}
	r.Version = release.Number
	r.Vitals, r.ReplaceAfter = v.Vitals(), v.Peers.ReplaceAfter
	r.Cataloged, r.CatalogIndex = v.Catalog.LocalIDs()
	for s, l := range v.Names.Known() {
		if l.Name != "" {
			r.Labels = append(r.Labels, clusterstatus.Label{Structure: s, Parent: l.Parent, Name: l.Name, Kind: l.Kind})
		}
	}
	pair, now := v.Pair(), time.Now()
	for g := range v.Host.Statuses() {
		replica := reportedReplica(g)
		replica.StandbyLag, replica.NoStandby = pair.Lag(g, now), pair.ObstacleFor(g, v.Host)
		replica.Paired = g.IsLeader && pair.Nodes != nil && replica.NoStandby == ""
		replica.Waits = names.Annotate(replica.Waits, v.NameOf)
		r.Replicas = append(r.Replicas, replica)
	}
	r.RTT = v.roundTrips(ctx) // last, so that all nodes read their replicas at about the same time
	return r
}

// withoutProgramText cuts a cause where it starts to quote the program, whose errors and panics may contain its data.
func withoutProgramText(cause error, nameOf func(ulid string) string) error {
	if text, cut := redact.Details(cause, api.ErrProvider, api.ErrStateMachine); cut {
		return errors.New(names.Annotate(text, nameOf) + " (copycat status on that node's data directory shows the program's error)")
	}
	return cause
}

func reportedReplica(g *api.GroupStatus) clusterstatus.Replica {
	r := clusterstatus.Replica{
		Group: g.Group, ID: g.Replica, Term: g.Term, Applied: g.Applied, Commits: g.Commits, Bytes: g.Bytes, Waits: g.Waits,
		Leads: g.IsLeader, Prepared: g.Role == api.RolePrepared, Quiesced: g.Quiet, Deleted: g.Deleted,
		Stalled: g.Failed || g.DiskFull || g.Role == api.RoleAwaitingSnapshot, Members: clusterstatus.Members(g),
		Level: g.FeatureLevel, HasLevel: len(g.Voters) > 0, VoterDataCenters: g.Options.VoterDataCenters, Pinned: g.Options.PinnedDataCenters,
	}
	if g.Keys != nil {
		for _, key := range append(slices.Clone(g.Keys.Old), g.Keys.Active) {
			r.Keys = append(r.Keys, uint32(key))
		}
	}
	return r
}

// roundTrips returns the measured round-trip times to live peers. It pings one peer in each data center
// first, because followers exchange no messages.
func (v *Surveyor) roundTrips(ctx context.Context) map[string]time.Duration {
	live, pinged := v.Peers.Live(), make(map[string]bool)
	var targets []id.Node
	for _, p := range live {
		if dc := placement.DataCenterKey(p.DataCenter); !pinged[dc] {
			pinged[dc], targets = true, append(targets, p.ID)
		}
	}
	rpc.AskAll(ctx, pingTimeout, targets, func(ctx context.Context, peer id.Node) error {
		return rpc.Ping(ctx, v.Transport, peer) // the prober reports failures
	})
	rtts := make(map[string]time.Duration)
	for _, p := range live {
		if rtt, measured := v.Transport.RTT(p.ID); measured {
			rtts[p.ID.String()] = rtt
		}
	}
	return rtts
}
