package copycat

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/raftgroup"
)

// control completes the handlers of the socket that the command copycat uses.
func (a *api) control(n *node.Node, answers nodestatus.Answers) nodestatus.Answers {
	a.Handle, a.node, a.structures = node.NewHandle(n, nil), n, n.Structures()
	return append(answers,
		nodestatus.GetStatus.Route(a.serveStatus), nodestatus.GetHealth.Route(a.serveHealth), nodestatus.Leave.Route(a.serveLeave),
		nodestatus.Backup.Route(a.serveBackup), nodestatus.Restore.Route(a.serveRestore),
		nodestatus.RecordBackup.Route(func(_ context.Context, began time.Time) (struct{}, error) { return struct{}{}, n.RecordBackup(began) }),
		nodestatus.EndArchive.Route(func(ctx context.Context, _ struct{}) (struct{}, error) { return struct{}{}, n.Archiving().End(ctx) }),
		nodestatus.AwaitArchived.Route(func(ctx context.Context, _ struct{}) (bool, error) { return n.Archiving().AwaitCurrent(ctx) }),
		nodestatus.Replace.Route(a.serveReplace),
		nodestatus.AwaitRedundant.Route(func(ctx context.Context, s ID) (struct{}, error) {
			return struct{}{}, a.structures.AwaitRedundant(ctx, s)
		}),
		nodestatus.Alter.Route(a.serveAlter), nodestatus.AlterVoterList.Route(a.serveAlter), nodestatus.Drop.Route(a.serveDrop),
	)
}

// serveAlter answers copycat alter.
func (a *api) serveAlter(ctx context.Context, req nodestatus.Alteration) (struct{}, error) {
	opts := slices.Concat(
		optional(req.Voters, WithVoters), optional(req.DataCenters, WithDataCenterReplicas), optional(req.Learners, WithLearnersPerDataCenter),
		optional(req.Preferred, WithPreferredDataCenter), optional(req.ReadDelay, WithReadDelay),
		optional(req.Pinned, func(names []string) AllocationOption { return WithPinnedDataCenters(names...) }),
		optional(req.VoterDataCenters, func(names []string) AllocationOption { return WithVoterDataCenters(names...) }),
	)
	return struct{}{}, a.alter(ctx, &req.Structure, req.Name, opts)
}

func optional[T any](value *T, option func(T) AllocationOption) []AllocationOption {
	if value == nil {
		return nil
	}
	return []AllocationOption{option(*value)}
}

// serveDrop answers copycat drop.
func (a *api) serveDrop(ctx context.Context, req nodestatus.DropRequest) (struct{}, error) {
	return struct{}{}, a.structures.Drop(ctx, req.Structure, req.Name)
}

// serveStatus answers copycat status. It marks the nodes that have stopped answering, which gossip notices late.
func (a *api) serveStatus(context.Context, struct{}) (nodestatus.Status, error) {
	monitor := a.node.Health()
	conditions := monitor.Conditions()
	s := wireStatus(a.status(conditions), conditions)
	s.Starting = a.node.Stage()
	silent := make(map[string]bool)
	for i, o := range s.Nodes {
		peer, _ := id.ParseNode(o.NodeID) // it was printed from one
		silent[o.NodeID] = o.Alive && monitor.Silent(peer)
		s.Nodes[i].Silent = silent[o.NodeID]
		s.Nodes[i].LacksBBR = a.node.LacksBBR(peer)
	}
	for _, g := range s.Structures {
		for i, m := range g.Members {
			g.Members[i].Alive = m.Alive && !silent[m.NodeID]
		}
	}
	return s, nil
}

// serveHealth answers copycat wait, and says what is missing when ctx has ended.
func (a *api) serveHealth(ctx context.Context, _ time.Duration) (nodestatus.Health, error) {
	conditions, err := a.node.WaitHealthy(ctx, true)
	left, ok := errors.AsType[*raftgroup.UnhealthyError](err)
	if !ok || ctx.Err() == nil {
		return nodestatus.Health{Healthy: err == nil}, a.unhealthy(conditions, err)
	}
	out := nodestatus.Health{Conditions: health.Wire(conditions), Starting: a.node.Stage(), Waits: withoutCause(left.Err, context.Cause(ctx))}
	for _, s := range a.structureStatuses(left.Left) {
		out.Left = append(out.Left, nodestatus.Lack{ID: s.ID.String(), Name: s.Name, Catalog: s.Catalog, Role: s.Role, Lacks: s.Waits})
	}
	return out, nil
}

// withoutCause returns what an error says beyond the cause that ends its text.
func withoutCause(err, cause error) string {
	return strings.TrimRight(strings.TrimSuffix(nodestatus.Text(err), cause.Error()), ": \n")
}

// serveLeave is Leave for copycat leave. Shutdown waits for the answer to that request, so it
// runs beside it. The program's own call of Shutdown waits for it in turn.
func (a *api) serveLeave(ctx context.Context, _ time.Duration) (struct{}, error) {
	return struct{}{}, a.leave(ctx, func() { go a.Shutdown() })
}

// serveBackup answers copycat backup. The command reports success itself, once its file is durable.
func (a *api) serveBackup(ctx context.Context, req nodestatus.BackupRequest, _ io.Reader, w io.Writer) error {
	_, err := a.node.Backup(ctx, w, backup.Options{
		Structures: req.Structures, Exclude: req.Exclude, QuorumTimeout: req.QuorumTimeout, Names: req.Names, AllowIncomplete: req.AllowIncomplete,
	}, false)
	return err
}

// serveRestore answers copycat restore -as.
func (a *api) serveRestore(ctx context.Context, req nodestatus.RestoreRequest, r io.Reader, _ io.Writer) error {
	_, err := RestoreStructure(ctx, a, r, &req.As, RestoreOptions{Structures: req.Structures, Names: req.Names, AllowIncomplete: req.AllowIncomplete})
	return err
}

// serveReplace answers copycat restore -replace.
func (a *api) serveReplace(ctx context.Context, req nodestatus.RestoreRequest, r io.Reader, answer io.Writer) error {
	info, err := ReplaceStructure(ctx, a, r, &req.As, RestoreOptions{Structures: req.Structures, Names: req.Names, AllowFewerVoters: req.AllowFewerVoters})
	if err == nil && info.Shortfall != "" {
		_, err = io.WriteString(answer, info.Shortfall)
	}
	return err
}

// wireStatus is a Status as the command gets it.
func wireStatus(s Status, conditions []health.Condition) nodestatus.Status {
	out := nodestatus.Status{
		Version: nodestatus.Version, NodeID: s.NodeID, Name: s.NodeName, ClusterID: s.ClusterID, Incarnation: s.Incarnation,
		Address: s.CopyCatAddress, Gossip: s.GossipAddress, DataDir: s.DataDir, DataCenter: s.DataCenter, Rack: s.Rack,
		Storage: nodestatus.Text(s.Storage), WrongCluster: nodestatus.Text(s.WrongCluster), Leaving: s.Leaving, LeaveWaits: s.LeaveWaits, Nodes: []nodestatus.Node{}, Structures: []nodestatus.Structure{},
	}
	out.Conditions = health.Wire(conditions)
	if s.Archive != nil {
		out.Archive = &nodestatus.Archive{Lag: s.Archive.Lag.Seconds(), Archiver: s.Archive.Archiver}
	}
	nodes := byNodeID(s.Nodes)
	for _, o := range s.Nodes {
		out.Nodes = append(out.Nodes, nodestatus.Node{
			NodeID: o.NodeID, Name: o.NodeName, Address: o.CopyCatAddress, Gossip: o.GossipAddress,
			DataCenter: o.DataCenter, Rack: o.Rack, Alive: o.Alive, Leaving: o.Leaving, NonVoting: o.NonVoting, Drained: o.Drained, Since: o.Since,
			Level: new(o.FeatureLevel),
		})
	}
	for _, g := range s.Structures {
		one := nodestatus.Structure{
			ID: g.ID.String(), Incarnation: g.Incarnation.String(), Catalog: g.Catalog, Replica: g.ReplicaID, Role: g.Role,
			Interactive: g.Interactive, Leader: g.Leader, LeaderName: nodes[g.Leader].NodeName, LeaderDataCenter: g.LeaderDataCenter, Term: g.Term,
			Commit: g.Commit, Applied: g.Applied, Lag: g.Lag, Commits: g.Commits, Snapshot: g.Snapshot, Sessions: g.Sessions,
			QuorumLost: g.QuorumLost, Joint: g.Joint, Deleted: g.Deleted, LastError: nodestatus.Text(g.LastError),
			Quiet: g.Quiet, Wished: g.Options.Voters, Waits: g.Waits, Members: []nodestatus.Member{}, Name: g.Name, Kind: g.Kind,
			ReadDelay: g.Options.ReadDelay, Backlog: g.Backlog, VoterDataCenters: g.Options.VoterDataCenters,
		}
		one.Key, one.OldKeysOn = uint32(g.Key), g.OldKeysOn
		for _, key := range g.OldKeys {
			one.OldKeys = append(one.OldKeys, uint32(key))
		}
		if !g.Parent.IsZero() {
			one.Parent = g.Parent.String()
		}
		for _, m := range g.Members {
			member := nodestatus.Member{
				Replica: m.ReplicaID, NodeID: m.NodeID, NodeName: nodes[m.NodeID].NodeName, DataCenter: m.DataCenter, Voter: m.Voter, Leader: m.Leader, Alive: m.Alive,
				Missing: m.Missing.Seconds(), ReplacedIn: m.ReplacedIn.Seconds(), Lost: m.Lost, Fate: m.Fate,
			}
			if m.Known {
				lag := m.Lag
				member.Lag = &lag
			}
			one.Members = append(one.Members, member)
		}
		out.Structures = append(out.Structures, one)
	}
	for _, a := range s.SetAside {
		kept := nodestatus.Kept{Replica: a.ReplicaID, Why: fmt.Sprintf("%s (%s at %d)", a.Why, a.File, a.Offset)}
		if !a.ID.IsZero() {
			kept.ID = a.ID.String()
		}
		out.SetAside = append(out.SetAside, kept)
	}
	for _, o := range s.Superseded {
		out.Superseded = append(out.Superseded, nodestatus.Kept{ID: o.ID.String(), Incarnation: o.Incarnation.String()})
	}
	return out
}
