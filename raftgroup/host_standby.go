package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// ErrNoStandby says that the cluster has no standby site, or that a structure cannot have a copy there.
var ErrNoStandby = errors.New("no standby")

// StandbyObstacle says why a group with these options has no copy in one of Config.Sites, or returns "".
func (h *Host) StandbyObstacle(o api.Options) string {
	return planner.StandbyObstacle(o, h.env.Sites())
}

// AwaitStandby waits until both of Config.Sites have stored all that a group had committed. hints are nodes that may
// hold a replica. After each failed attempt it calls giveUp, and returns the result unless that is nil. stalled says
// that a site is down or makes no progress. The error is ErrNoStandby if the group can have no copy there.
func (h *Host) AwaitStandby(ctx context.Context, g id.Group, hints []id.Node, giveUp func(stalled bool) error) error {
	req := &grouppb.StandbyRequest{Structure: g.Structure[:], Birth: g.Incarnation.Birth, Recovery: g.Incarnation.Recovery}
	var last error
	for {
		resp, err := h.askStandby(ctx, g.Structure, hints, req)
		switch {
		case resp.Obstacle != "":
			return fmt.Errorf("%w: %s", ErrNoStandby, resp.Obstacle)
		case err == nil && resp.Held >= req.Index:
			return nil
		case err == nil:
			last = fmt.Errorf("the other site lacks %d log entries", req.Index-resp.Held)
		case ctx.Err() == nil:
			last = err
		}
		if err := giveUp(resp.Stalled); err != nil {
			return err
		}
		if err := h.env.Sleep(ctx, operatePause); err != nil {
			return errors.Join(err, last)
		}
	}
}

// askStandby finds the leader with a ReadIndex request, and asks it about the sites.
// It sets req.Index once, so that a busy group's later commits do not prolong the wait.
func (h *Host) askStandby(ctx context.Context, s id.Structure, hints []id.Node, req *grouppb.StandbyRequest) (resp grouppb.StandbyResponse, _ error) {
	nodes := slices.Concat(h.env.Directory.Holders(s), hints)
	if g, ok := h.registry.currentOf(s); ok {
		nodes = append([]id.Node{g.Status().LeaderNode}, nodes...)
	}
	var read grouppb.ReadResponse
	leader, err := h.env.AskAround(ctx, nodes, id.Node{}, wire.MethodRead, &grouppb.ReplicaRequest{Structure: req.Structure, Birth: req.Birth, Recovery: req.Recovery}, &read)
	if err != nil {
		return resp, err
	}
	if req.Index == 0 {
		req.Index = read.Index
	}
	err = h.env.Ask(ctx, leader, wire.MethodStandby, req, &resp)
	return resp, err
}

func (srv rpcServer) serveStandby(ctx context.Context, request []byte) (wire.ProtoMessage, error) {
	env := srv.host.env
	return serveReplica(srv, request, func(g *replica.Replica, req *grouppb.StandbyRequest) (wire.ProtoMessage, error) {
		waiting, cancel := env.Tasks.Within(ctx, env.CallTimeout/5)
		defer cancel()
		for {
			a, err := replica.Ask(ctx, g, replica.Standby{})
			if err != nil || a.Held >= req.Index || a.Stalled || waiting.Err() != nil {
				return &a.StandbyResponse, err
			}
			_, _ = a.Advanced.Await(waiting, env.Tasks) // the next answer is current in any case
		}
	})
}
