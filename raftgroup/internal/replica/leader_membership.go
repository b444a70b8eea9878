package replica

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"golang.org/x/time/rate"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// view describes the group to its rebalancer.
func (d *leaderDuties) view(g *Replica, nodes []api.Node) rebalance.View {
	st := g.rn.BasicStatus()
	v := rebalance.View{
		Now: g.now, Self: g.self, Config: &g.host.Config, Log: g.log, Probes: probes{g},
		State: g.state, Commit: st.GetCommit(), LastIndex: g.lastIndex, SnapshotSize: g.snaps.Held().Size,
		Progress: make([]rebalance.Progress, 0, len(g.state.Members)), Nodes: eligibleNodes(g.host.Env, g.state.NeededLevel(), g.withoutFull(nodes)),
		Sites: g.pairedSites(), TransferredAt: d.transferredAt, Transferring: st.LeadTransferee != raft.None, ChangePending: d.changePending(g.now),
		Writing: g.disk.isWritingEntries(), SlowClock: g.clock.IsSlow(), Passive: g.sessions.onlyFollowed(), SessionsMissing: len(d.missingSessions) > 0,
		ChosenByOperator: d.chosenByOperator,
		SessionsHeld:     g.holdsSessions(),
		HeldBack:         g.host.Outages.HeldBack(g.now),
	}
	g.describeExits(&v)
	g.rn.WithProgress(func(member uint64, _ raft.ProgressType, pr tracker.Progress) {
		r := id.Replica(member)
		v.Progress = append(v.Progress, rebalance.Progress{
			Replica: r, Match: pr.Match, State: pr.State, IsLearner: pr.IsLearner,
			Active: g.isActive(r, &pr), HasLog: hasLog(&pr, g.state.Index), Current: d.hasCaughtUp(&pr, g.state.Index, &g.tail),
		})
	})
	return v
}

// probes implements rebalance.Probes, within a step.
type probes struct{ g *Replica }

func (p probes) LogClock() int64         { return p.g.leader.clock(p.g) }
func (p probes) DiskWait() time.Duration { return p.g.now.Sub(p.g.host.ProbeLog().At) }
func (p probes) MayPlace() bool          { return p.g.host.placements.AllowN(p.g.now, 1) }

func (p probes) Uptime(node id.Node) time.Duration { return p.g.host.Watch.Uptime(node, p.g.now) }

func (p probes) RoundTrip(from id.Node, dataCenter string) (time.Duration, bool) {
	return p.g.host.RoundTrips.Between(from, dataCenter, p.g.now)
}

// act carries out what the rebalancer has decided.
func (d *leaderDuties) act(g *Replica, actions []rebalance.Action) {
	for _, action := range actions {
		switch a := action.(type) {
		case rebalance.AskToHost:
			g.host.askToHost(g, a.Node)
		case rebalance.AskHosting:
			g.host.askHosting(g, a.Replica, a.Node)
		case rebalance.ReportLost:
			g.emit(api.Event{Kind: api.EventReplicaLost, Replica: a.Replica, Node: a.Node})
		case rebalance.TransferLeadership:
			// A node that shuts down ignores the transfer, and Raft would take no proposals until it gives up.
			if !g.host.Exits.IsHandingOver(g.state.Members[a.To], g.now) {
				d.transferLead(g, a.To, a.Why)
			}
		case rebalance.ChangeMembers:
			cc := &raftpb.ConfChangeV2{Changes: a.Changes}
			if a.StayJoint {
				cc.Transition = raftpb.ConfChangeTransitionJointExplicit.Enum()
			}
			if err := d.proposeConf(g, cc, [16]byte{}); err != nil {
				g.log.Debug("membership change not proposed, will try again", "error", err)
			}
		case rebalance.ProposeEmpty:
			g.rn.proposeEmpty(g.log)
		case rebalance.PublishStatus:
			g.statusDirty = true
		}
	}
}

// memberRemoved follows the step that applied a removal.
type memberRemoved struct{}

func (memberRemoved) handle(g *Replica) {
	if d := &g.leader; g.isLeader() && !g.state.Deleted {
		d.act(g, d.rebalancer.RemoveNext(d.view(g, g.host.LiveNodes())))
	}
}

// placementAnswer is the result of askToHost.
type placementAnswer struct {
	node id.Node
	err  error
}

func (r placementAnswer) handle(g *Replica) {
	if g.isLeader() {
		g.leader.rebalancer.OnPlacementAnswer(g.now, r.node, r.err)
		Review{}.handle(g) // a quiesced leader has work again if the node has agreed
	}
}

// placementRetry has a quiesced leader ask the nodes that have refused a replica again. The group stays quiesced
// while they refuse.
type placementRetry struct{}

func (placementRetry) handle(g *Replica) {
	if !g.quietness.quiet || !g.isLeader() {
		return
	}
	d := &g.leader
	d.act(g, d.rebalancer.RetryPlacements(d.view(g, g.host.LiveNodes())))
	g.host.placementRetries.Set(g, d.rebalancer.NextRetry(g.now))
	Review{}.handle(g)
}

// hostingAnswer is the result of askHosting.
type hostingAnswer struct {
	replica id.Replica
	hosting grouppb.HostingResponse_Hosting
}

func (r hostingAnswer) handle(g *Replica) {
	if g.isLeader() {
		g.leader.rebalancer.OnHosting(r.replica, r.hosting)
	}
}

// transferLead hands over the lead. Raft takes no proposals meanwhile, and gives up after an
// election time-out; what is dropped is proposed again when the new leader is known.
func (d *leaderDuties) transferLead(g *Replica, to id.Replica, why string) {
	d.transferredAt, d.transferIsOperators = g.now, false
	g.log.Info("handing over the lead", "to", uint64(to), "why", why)
	g.rn.TransferLeader(uint64(to))
}

// hostRequest names the call that asks a node to host a replica of a structure.
type hostRequest struct {
	node      id.Node
	structure id.Structure
}

// askToHost asks a node, without waiting, to get a replica of a group, unless
// it is being asked.
func (h *Runtime) askToHost(g *Replica, node id.Node) {
	s := g.key.Structure
	h.Jobs.Calls.AddAlone(hostRequest{node, s}, func() {
		err := h.Ask(h.Ctx, node, wire.MethodPlace, &grouppb.PlaceRequest{Structure: s[:]}, &grouppb.PlaceResponse{})
		if err != nil {
			h.Logger.Debug("node does not take a replica now", "node", node.String(), "structure", s.String(), "error", err)
		}
		g.Post(placementAnswer{node, err})
	})
}

// hostingRequest names the call that asks a node for a replica.
type hostingRequest struct {
	g       *Replica
	replica id.Replica
}

// askHosting asks a node whether it has a replica that it should have.
func (h *Runtime) askHosting(g *Replica, r id.Replica, node id.Node) {
	h.Jobs.Inquiries.AddAlone(hostingRequest{g, r}, func() {
		var resp grouppb.HostingResponse
		if err := h.Ask(h.Ctx, node, wire.MethodHosting, replicaRequest(&g.key, r), &resp); err != nil {
			g.log.Debug("node does not say whether it has a replica", "node", node.String(), "error", err)
			return
		}
		g.Post(hostingAnswer{r, resp.Hosting})
	})
}

const (
	// placementBurst and placementRefill bound how many replicas the leaders on one node
	// begin to place: that many at once, and then that many a second. A node that
	// dies takes thousands of replicas with it.
	placementBurst  = 16
	placementRefill = 8
)

// newPlacementLimiter returns a full token bucket for the placements of one node's leaders.
func newPlacementLimiter() *rate.Limiter { return rate.NewLimiter(placementRefill, placementBurst) }
