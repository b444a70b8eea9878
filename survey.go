package copycat

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/clusterstatus"
)

// surveyTimeout is how long a peer may take to report before it counts as unreachable.
const surveyTimeout = 4 * time.Second

var errDownInGossip = errors.New("gossip reports it down")

// SurveyCluster collects the reports of all nodes for package admin. It involves no Raft group.
func (n *node) SurveyCluster() (clusterstatus.Survey, error) {
	if n.ctx.Err() != nil {
		return clusterstatus.Survey{}, ErrClosed
	}
	ctx, cancel := context.WithTimeout(n.ctx, surveyTimeout)
	defer cancel()
	self, nodes := n.dir.Identity(), n.gossip.Load().Nodes()
	s := clusterstatus.Survey{
		ClusterID: self.ClusterID, Self: self.NodeID, At: time.Now(), Catalog: catalog.ID, Peers: make([]clusterstatus.Peer, len(nodes)),
	}
	var calls sync.WaitGroup
	for i, o := range nodes {
		calls.Go(func() {
			report, err := n.fetchReport(ctx, o)
			rtt, _ := n.transport.RTT(o.ID)
			s.Peers[i] = clusterstatus.Peer{Report: report, Err: err, Node: clusterstatus.Node{
				ID: o.ID.String(), Name: o.Name, DataCenter: o.DataCenter, Rack: o.Rack, Address: o.Transport,
				Leaving: o.Left, NonVoting: o.NonVoting, Millis: clusterstatus.Millis(rtt),
			}}
		})
	}
	calls.Wait()
	if n.ctx.Err() != nil { // the calls failed because of this node
		return clusterstatus.Survey{}, ErrClosed
	}
	s.Gossiped = n.unreported(s.Peers)
	return s, nil
}

func (n *node) fetchReport(ctx context.Context, from gossip.Node) (*clusterstatus.Report, error) {
	switch {
	case from.ID == n.dir.Identity().Node:
		return n.report(ctx), nil
	case !from.Alive:
		return nil, errDownInGossip
	}
	answer, err := n.transport.Call(ctx, from.ID, methodReport, nil)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return nil, fmt.Errorf("no answer within %s", surveyTimeout)
	case err != nil:
		return nil, err
	}
	return clusterstatus.DecodeReport(answer)
}

// unreported describes the structures that only older or unreachable nodes run.
func (n *node) unreported(peers []clusterstatus.Peer) (out []clusterstatus.Replica) {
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
	g := n.gossip.Load()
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
			r.Members = append(r.Members, clusterstatus.Member{Replica: h.ID, Node: h.Node.String(), Voter: h.Role != roleLearner, Leader: h.Role == roleLeader})
		}
	}
	return r
}
