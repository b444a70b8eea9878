package raftgroup

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// serveJoin answers a node that asks for a replica: see joinStep.
func (h *Host) serveJoin(ctx context.Context, request []byte) (protoMessage, error) {
	var req grouppb.JoinRequest
	s, err := structureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	node, err := id.NodeFromBytes(req.Node)
	if err != nil {
		return nil, err
	}
	g, err := h.groupOrWhy(s)
	if err != nil {
		return nil, err
	}
	return inStep(ctx, g, func(reply func(protoMessage, error)) { g.joinStep(&req, node, reply) })
}

// joinStep gives out a ReplicaID, by a committed intent, and tells the asker
// what to start from.
func (g *Group) joinStep(req *grouppb.JoinRequest, node id.Node, reply func(protoMessage, error)) {
	if err := g.requireLeader(); err != nil {
		reply(nil, err)
		return
	}
	var nonce [16]byte
	copy(nonce[:], req.Nonce)
	if !g.admitsJoiner(node, nonce) {
		reply(nil, fmt.Errorf("group %s: %w: many nodes are getting a replica", g.key, ErrBusy))
		return
	}
	intent := &grouppb.ReplicaIntent{Nonce: nonce[:], Node: node[:], Seed: g.snaps.held.Index}
	g.awaitRecord(nonce, func() error { return g.proposeRecord(grouplog.KindReplicaIntent, intent) }, func(o grouplog.Outcome, err error) {
		if err == nil && !o.OK {
			err = fmt.Errorf("group %s: %w: no replica for node %s", g.key, errRefused, node)
		}
		if err == nil {
			err = g.requireLeader()
		}
		if err != nil {
			reply(nil, err)
			return
		}
		resp := &grouppb.JoinResponse{Genesis: g.genesis.encode(), Replica: uint64(o.Intent), Members: grouplog.EncodeMembers(g.state.Members)}
		if g.snaps.held.Index != 0 {
			resp.Snapshot, resp.Term = grouplog.EncodeRef(g.snaps.held), g.term()
		}
		reply(resp, nil)
	})
}

// admission is what a leader remembers while all ReplicaIDs that the log keeps open are given out.
type admission struct {
	fullSince   time.Time
	abandonedAt time.Time // one that nobody asks for any more
}

// maxAdmissionWait is after how long one more joiner is admitted all the same: the others may never be done.
const maxAdmissionWait = 5 * grantRenewal

// admitsJoiner reports whether a node gets a ReplicaID now. One more than the log keeps open would take the oldest
// of another node, with the log behind its snapshot: in a herd, each would have the others begin anew. Nodes that
// the leader has asked itself do not wait, since a vote may depend on them.
func (g *Group) admitsJoiner(node id.Node, nonce [16]byte) bool {
	a := &g.leader.admission
	if g.state.HasIntent(node, nonce) {
		return true
	}
	full := len(g.state.Intents)+len(g.recordWaiters) >= grouplog.MaxIntents
	if trackSince(&a.fullSince, full, g.now); !full {
		return true
	}
	// One at a time, and after two renewals that did not come: its node may only have had no leader.
	if r, asked := g.state.StalestIntent(); r != 0 && g.clock()-asked >= int64(3*grantRenewal) && g.now.Sub(a.abandonedAt) >= changeRetry {
		a.abandonedAt = g.now
		if err := g.proposeRecord(grouplog.KindIntentAbandon, &grouppb.IntentAbandon{Replica: uint64(r)}); err != nil {
			g.log.Debug("unused ReplicaID not given up, will try again", "error", err)
		}
	}
	if g.now.Sub(a.fullSince) >= maxAdmissionWait {
		a.fullSince = g.now
		return true
	}
	return g.leader.rebalancer.placements[node] != nil
}

// serveReady answers a replica that is there: see readyStep.
func (h *Host) serveReady(ctx context.Context, request []byte) (protoMessage, error) {
	var req grouppb.ReadyRequest
	g, err := h.replicaAsked(request, &req)
	if err != nil {
		return nil, err
	}
	return inStep(ctx, g, func(reply func(protoMessage, error)) { g.readyStep(&req, reply) })
}

// readyStep makes a replica that exists and is seeded a learner of its group.
func (g *Group) readyStep(req *grouppb.ReadyRequest, reply func(protoMessage, error)) {
	if err := g.requireLeader(); err != nil {
		reply(nil, err)
		return
	}
	if grouplog.InConf(g.state.Conf, req.Replica) {
		reply(&grouppb.ReadyResponse{}, nil)
		return
	}
	if !g.state.MayAdd(req.Replica) {
		g.refuseReplica(req.Replica, "its ID was abandoned", reply)
		return
	}
	if g.leader.changePending(g.now) || grouplog.IsJoint(g.state.Conf) {
		reply(nil, fmt.Errorf("group %s: %w: another membership change is under way", g.key, ErrBusy))
		return
	}
	first, err := g.store.FirstIndex()
	if err != nil {
		reply(nil, err)
		return
	}
	if first > req.Index+1 {
		g.refuseReplica(req.Replica, fmt.Sprintf("the log begins at %d, it needs it from %d", first, req.Index+1), reply)
		return
	}
	var nonce [16]byte
	if err := g.host.random(nonce[:]); err != nil {
		reply(nil, err)
		return
	}
	cc := &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{planner.SingleChange(raftpb.ConfChangeAddLearnerNode, id.Replica(req.Replica))}}
	g.awaitRecord(nonce, func() error { return g.proposeConf(cc, nonce) }, func(o grouplog.Outcome, err error) {
		if err == nil && !o.OK {
			err = fmt.Errorf("group %s: membership change for replica %d had no effect", g.key, req.Replica)
		}
		reply(&grouppb.ReadyResponse{}, err)
	})
}

// refuseReplica gives up a ReplicaID, by a committed record, and then says so:
// a leader that is deposed and does not know it, or does not know yet what its
// log holds, must not talk a replica into deleting itself.
func (g *Group) refuseReplica(replica uint64, why string, reply func(protoMessage, error)) {
	abandon := func(nonce [16]byte) protoMessage { return &grouppb.IntentAbandon{Replica: replica, Nonce: nonce[:]} }
	g.commitRecord(grouplog.KindIntentAbandon, abandon, func(_ grouplog.Outcome, err error) {
		switch {
		case err != nil:
			reply(nil, err)
		case grouplog.InConf(g.state.Conf, replica):
			reply(&grouppb.ReadyResponse{}, nil)
		default:
			reply(nil, fmt.Errorf("group %s: %w: replica %d: %s", g.key, errRefused, replica, why))
		}
	})
}

// hostRequest names the call that asks a node to host a replica of a structure.
type hostRequest struct {
	node      id.Node
	structure id.Structure
}

// askToHost asks a node, without waiting, to get a replica of a group, unless
// it is being asked.
func (h *Host) askToHost(g *Group, node id.Node) {
	s := g.key.Structure
	h.jobs.calls.addAlone(hostRequest{node, s}, func() {
		err := h.ask(h.ctx, node, methodPlace, &grouppb.PlaceRequest{Structure: s[:]}, &grouppb.PlaceResponse{})
		if err != nil {
			h.cfg.Logger.Debug("node does not take a replica now", "node", node.String(), "structure", s.String(), "error", err)
		}
		g.call(func() { g.leader.rebalancer.onPlacementAnswer(g, node, err) })
	})
}

// servePlace answers a leader that asks this node to get a replica. It agrees only to what
// it can begin now: the leader asks again, or asks another node.
func (h *Host) servePlace(from id.Node, request []byte) (protoMessage, error) {
	var req grouppb.PlaceRequest
	s, err := structureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	if h.leaving.Load() {
		return nil, fmt.Errorf("structure %s: %w: this node leaves", s, errRefused)
	}
	if h.logHangs() {
		return nil, fmt.Errorf("structure %s: %w: the disk here hangs", s, errRefused)
	}
	if err := h.log.Health(); err != nil {
		return nil, fmt.Errorf("structure %s: %w: %w", s, errRefused, err)
	}
	h.mu.Lock()
	now := h.cfg.Clock.Now()
	j, already := h.joining[s]
	var stuck error
	if already {
		stuck = j.stuck(now)
	}
	placed := 0
	for _, j := range h.joining {
		if j.placed && j.stuck(now) == nil {
			placed++
		}
	}
	h.mu.Unlock()
	if stuck != nil {
		return nil, fmt.Errorf("structure %s: %w: none can be made: %w", s, errRefused, stuck)
	}
	if !already && placed >= maxPlaced {
		return nil, fmt.Errorf("structure %s: %w: %d replicas are being made", s, ErrBusy, placed) // the leader asks again
	}
	if err := h.beginJoin(s, from, joinState{wanted: true, placed: true}); err != nil {
		return nil, err
	}
	if len(h.joinSlots) == cap(h.joinSlots) { // the leader waits longer for who is busy
		return nil, fmt.Errorf("structure %s: %w: the new replica waits for its turn", s, ErrBusy)
	}
	return &grouppb.PlaceResponse{}, nil
}
