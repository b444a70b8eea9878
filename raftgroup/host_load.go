package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/balance"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// collectLoads asks the nodes for their loads. It fails if any of them is unreachable, or is not ready for balancing.
func (b *balancer) collectLoads(nodes []api.Node) ([]balance.Node, error) {
	env := b.host.env
	own, err := b.load(env.Ctx)
	if err != nil {
		return nil, err
	}
	loads, errs := make([]balance.Node, len(nodes)), make([]error, len(nodes))
	degraded := env.Directory.Degraded()
	healthCheck{b.host}.forEach(env.Ctx, len(nodes), func(i int) {
		n, load := nodes[i], own
		if n.ID != env.Node {
			load = new(grouppb.LoadResponse)
			errs[i] = env.Ask(env.Ctx, n.ID, wire.MethodLoad, &grouppb.LoadRequest{}, load)
		}
		loads[i] = balance.Node{
			Node:    placement.Node{ID: n.ID, DataCenter: n.DataCenter, Rack: n.Rack, Capacity: n.Capacity, Newcomer: n.Newcomer},
			Leaders: int(load.Leaders), Voters: int(load.Voters), Subscribed: int(load.Subscribed), Disabled: load.Disabled || slices.Contains(degraded, n.ID),
		}
	})
	return loads, errors.Join(append(errs, env.Ctx.Err())...)
}

// load counts this host's leaders and voters without waking a group, or says why balancing has to pause.
func (b *balancer) load(ctx context.Context) (*grouppb.LoadResponse, error) {
	if err := b.ready(ctx); err != nil {
		return nil, err
	}
	staying := make(map[id.Node]bool)
	for _, n := range b.host.env.LiveNodes() {
		if n.Leaving && !n.NonVoting {
			return nil, fmt.Errorf("%w: node %s is leaving", api.ErrBusy, n.ID)
		}
		staying[n.ID] = !n.NonVoting
	}
	load := &grouppb.LoadResponse{Disabled: b.host.env.DisableBalancing}
	for _, g := range b.host.registry.replicas() {
		st := g.SharedStatus()
		if !st.Voter || st.Deleted || g.IsInternal() {
			continue
		}
		load.Voters++
		if st.Subscriptions > 0 {
			load.Subscribed++
		}
		if !st.IsLeader {
			continue
		}
		load.Leaders++
		for _, node := range st.Voters {
			if !staying[node] {
				return nil, fmt.Errorf("%w: group %s has a voter on a node that is down or non-voting", api.ErrBusy, st.Group)
			}
		}
	}
	return load, nil
}

func (b *balancer) ready(ctx context.Context) error {
	switch {
	case !b.warm.Load():
		return fmt.Errorf("%w: the node has just started", api.ErrBusy)
	case b.healthWaiters.Load() > 0:
		return fmt.Errorf("%w: a caller waits for the node to become healthy", api.ErrBusy)
	}
	if err := (rpcServer{b.host}).writable(ctx); err != nil {
		return err
	}
	if !b.host.env.Snapshots.HasRoom(0) {
		return fmt.Errorf("%w: the disk is almost full", api.ErrBusy)
	}
	return nil
}
