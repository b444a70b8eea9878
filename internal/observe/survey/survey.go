// Package survey collects what every node knows of itself, for the status page. Package clusterstatus
// merges the reports.
package survey

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/cluster/sites"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Surveyor is one node's part in surveys.
type Surveyor struct {
	Dir       *datadir.Dir
	Host      *raftgroup.Host
	Catalog   *catalog.Service
	Transport *transport.Transport
	Peers     *peers.View
	Health    *health.Monitor
	Events    *clusterstatus.History
	Names     *names.Registry
	Vitals    func() clusterstatus.Vitals
	NameOf    func(ulid string) string
	Pair      func() sites.Pair
	Upgrade   func() clusterstatus.UpgradeFacts

	pings pings
}

const (
	// surveyTimeout is how long a peer may take to report before it counts as unreachable.
	surveyTimeout = 4 * time.Second
	// pingAfter is when a gossip ping starts beside a late report, so that both end together if the peer is silent.
	// An earlier ping would cost a connection to each peer with a single port.
	pingAfter = time.Second
)

// Collect gathers the reports of all nodes. It involves no Raft group. life ends when the node shuts down.
func (v *Surveyor) Collect(life context.Context) (clusterstatus.Survey, error) {
	if life.Err() != nil {
		return clusterstatus.Survey{}, api.ErrClosed
	}
	self := v.Dir.Identity()
	s := clusterstatus.Survey{ClusterID: self.ClusterID, Self: self.NodeID, At: time.Now(), Catalog: catalog.ID}
	s.Peers = rpc.AskAll(life, surveyTimeout, v.Peers.Listed(), func(ctx context.Context, o gossip.Node) clusterstatus.Peer {
		report, err := v.fetchReport(ctx, o)
		rtt, _ := v.Transport.RTT(o.ID)
		return clusterstatus.Peer{Report: report, Err: err, Node: clusterstatus.Node{
			ID: o.ID.String(), Name: o.Name, DataCenter: o.DataCenter, Rack: o.Rack, Address: o.Transport,
			Leaving: o.Left, NonVoting: o.NonVoting, DialsOut: o.DialsOut, Drained: o.Drained, Millis: clusterstatus.Millis(rtt),
			Level: levelOf(o), GossipAddress: o.Address,
		}}
	})
	if life.Err() != nil { // the calls failed because of this node
		return clusterstatus.Survey{}, api.ErrClosed
	}
	if p := v.Pair(); p.Standby != "" {
		s.Standby = &clusterstatus.Standby{Primary: p.Primary, DataCenter: p.Standby, Obstacle: p.Obstacle}
	}
	s.Upgrade = new(v.Upgrade())
	s.Gossiped = v.unreported(s.Peers)
	return s, nil
}

func (v *Surveyor) fetchReport(ctx context.Context, from gossip.Node) (*clusterstatus.Report, error) {
	switch {
	case from.ID == v.Dir.Identity().Node:
		return v.report(ctx), nil
	case !from.Alive, v.Health.Silent(from.ID):
		return nil, clusterstatus.ErrDown
	}
	answered := make(chan bool, 1)
	ping := func() { answered <- v.pings.responds(from.ID, v.Peers.Gossip().Responds) }
	early := time.AfterFunc(pingAfter, ping)
	answer, err := v.Transport.Call(ctx, from.ID, rpc.MethodReport, nil)
	if isLate := errors.Is(err, context.DeadlineExceeded); !isLate {
		v.pings.forget(from.ID)
	}
	if isUnsent := early.Stop(); isUnsent && err != nil {
		ping()
	}
	switch {
	case err != nil && !<-answered:
		return nil, clusterstatus.ErrDown
	case errors.Is(err, context.DeadlineExceeded):
		return nil, fmt.Errorf("no answer within %s", surveyTimeout)
	case err != nil:
		return nil, err
	}
	return clusterstatus.DecodeReport(answer)
}

// unreported describes the structures that only unreachable nodes run.
func (v *Surveyor) unreported(peers []clusterstatus.Peer) (out []clusterstatus.Replica) {
	reported := make(map[id.Structure]bool)
	for _, p := range peers {
		if p.Err != nil {
			continue
		}
		for _, r := range p.Report.Replicas {
			if len(r.Members) > 0 {
				reported[r.Group.Structure] = true
			}
		}
	}
	g := v.Peers.Gossip()
	for _, s := range g.Structures() {
		if reported[s] {
			continue
		}
		if holders := g.Holders(s); len(holders) > 0 {
			out = append(out, gossipedReplica(holders))
		}
	}
	return out
}

// gossipedReplica derives a group's members from its holders, of which the first is the most credible.
func gossipedReplica(holders []gossip.Holding) clusterstatus.Replica {
	r := clusterstatus.Replica{Group: holders[0].Group}
	for _, h := range holders {
		if h.Group == r.Group {
			r.Members = append(r.Members, clusterstatus.Member{Replica: h.ID, Node: h.Node.String(), Voter: h.Role != peers.RoleLearner, Leader: h.Role == peers.RoleLeader})
		}
	}
	return r
}

// levelOf returns a node's last known feature level, or nil.
func levelOf(o gossip.Node) *uint32 {
	if o.Version == 0 {
		return nil
	}
	return new(o.Version - 1)
}
