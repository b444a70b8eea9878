package raftgroup

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// writable returns errRefused if the log here takes no entries now. A group in which nothing is
// written does not notice that. A disk that hangs shows only if a write waits for it.
func (srv rpcServer) writable(ctx context.Context) error {
	h := srv.host
	if err := h.env.Log.Health(); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrRefused, err)
	}
	ctx, cancel := h.env.Tasks.Within(ctx, h.env.CallTimeout/2) // so that the answer comes in time
	defer cancel()
	if err := h.env.Tasks.Await(ctx, h.env.ProbeLog().Answered); err != nil {
		return fmt.Errorf("%w: the log does not answer: %w", wire.ErrRefused, err)
	}
	return nil
}

// serveHealth answers a node that waits for its groups: see health.
func (srv rpcServer) serveHealth(ctx context.Context, request []byte) (wire.ProtoMessage, error) {
	var req grouppb.HealthRequest
	if err := wire.Decode(request, &req); err != nil {
		return nil, err
	}
	if len(req.Groups) > maxHealthAsked {
		return nil, fmt.Errorf("%w: %d groups, the limit is %d", wire.ErrBadMessage, len(req.Groups), maxHealthAsked)
	}
	return srv.health(ctx, &req), nil
}

// health says how groups do that are led here. One that rests is not woken: all its members that are not down have
// agreed that they hold the same, and it is enough that their nodes still answer, and can write.
func (srv rpcServer) health(ctx context.Context, req *grouppb.HealthRequest) *grouppb.HealthResponse {
	h := srv.host
	// So that the answer comes in time. A step waits for voters as long as this does for nodes, and then has to say who is missing.
	steps, done := h.env.Tasks.Within(ctx, h.env.CallTimeout*3/4)
	defer done()
	ctx, cancel := h.env.Tasks.Within(ctx, h.env.CallTimeout/2)
	defer cancel()
	resp := &grouppb.HealthResponse{Groups: make([]*grouppb.HealthResponse_Group, len(req.Groups))}
	asked := make([]*sched.Promise[*grouppb.HealthResponse_Group], len(req.Groups))
	groups := make([]*replica.Replica, len(req.Groups))
	for i, q := range req.Groups {
		key, err := wire.GroupKey(q)
		if groups[i] = h.registry.replica(key); err != nil || groups[i] == nil {
			later, here := h.registry.currentOf(key.Structure)
			resp.Groups[i] = &grouppb.HealthResponse_Group{
				Lacks: fmt.Sprintf("node %s, which was asked, has no replica of it", h.env.Node),
				Over:  here && key.Incarnation.Less(later.Status().Group.Incarnation),
			}
		}
	}
	unwritable := make(map[id.Node]bool)
	for _, b := range req.Unwritable {
		if node, err := id.NodeFromBytes(b); err == nil { // else it is no voter's
			unwritable[node] = true
		}
	}
	for since, open := h.rt.Watch.Tick(), true; open; {
		open = false
		for i, g := range groups {
			if resp.Groups[i] != nil || asked[i] != nil {
				continue
			}
			rests, unheard := h.rt.Watch.RestsAndHeard(g, since)
			switch {
			case !rests:
				asked[i] = replica.Begin(g, replica.Health{Goal: req.Groups[i].Goal, Unwritable: unwritable})
			case unheard.IsZero():
				st := g.SharedStatus()
				resp.Groups[i] = &grouppb.HealthResponse_Group{Index: st.Applied, Lacks: replica.LacksWriters(st, unwritable), Voters: uint32(len(st.Voters))}
			case ctx.Err() != nil:
				resp.Groups[i] = &grouppb.HealthResponse_Group{Lacks: fmt.Sprintf("node %s, which has a replica of it, does not answer", unheard)}
			default:
				open = true
			}
		}
		if open {
			_ = h.env.Sleep(ctx, h.env.TickInterval) // the next look sees whether ctx has ended
		}
	}
	for i, a := range asked {
		if a != nil {
			resp.Groups[i] = srv.diagnosis(a.Await(steps, h.env.Tasks))
		}
	}
	return resp
}

// diagnosis is what a group's step has said, or why it has said nothing.
func (srv rpcServer) diagnosis(a *grouppb.HealthResponse_Group, err error) *grouppb.HealthResponse_Group {
	h := srv.host
	if err == nil {
		return a
	}
	a = &grouppb.HealthResponse_Group{Lacks: fmt.Sprintf("node %s, which leads it or has led it, says: %v", h.env.Node, err)}
	if nl, ok := errors.AsType[*wire.NotLeader](err); ok && !nl.Leader.IsZero() {
		a.Leader = nl.Leader[:]
	}
	return a
}
