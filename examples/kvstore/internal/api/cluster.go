package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/structures/sharded"
)

// ErrLeft is the result of Run after the server has left its cluster.
var ErrLeft = errors.New("left the cluster")

// LeaveTimeout bounds a request to leave.
const LeaveTimeout = 10 * time.Minute

func (s call) status(ctx context.Context, w http.ResponseWriter, _ *http.Request) error {
	found, err := s.store.Status(ctx)
	if err != nil {
		return err
	}
	status, name := Status{Settled: found.Settled, Target: found.Target}, map[string]string{}
	for _, server := range found.Servers {
		name[server.Node] = cmp.Or(server.Name, server.Node)
		if !server.Down {
			status.Servers = append(status.Servers, name[server.Node])
		}
	}
	names := func(nodes ...string) []string {
		list := make([]string, len(nodes))
		for i, node := range nodes {
			list[i] = cmp.Or(name[node], node)
		}
		slices.Sort(list)
		return list
	}
	for _, f := range found.Shards {
		shard := Shard{
			Shard: f.Shard, Keys: f.Keys, Leader: names(f.Leader)[0], Term: f.Term,
			Voters: names(f.Voters...), Owners: names(f.Owners...), Serving: names(f.Serving...),
		}
		if f.Err != nil {
			shard.Error = f.Err.Error()
		}
		status.Shards = append(status.Shards, shard)
	}
	reply(w, http.StatusOK, status)
	return nil
}

// grow takes the new total instead of an increment, so that it is safe to repeat.
func (s call) grow(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	count, err := number(r, "count", sharded.MaxShards)
	if err != nil {
		return err
	}
	switch err := s.store.Grow(ctx, count); {
	case err == nil:
		return s.status(r.Context(), w, r)
	case errorOf(err).Status == http.StatusServiceUnavailable:
		return &Error{http.StatusServiceUnavailable, "keys may still be moving; repeat the request to keep waiting: " + err.Error(), Unknown}
	default:
		return err
	}
}

func (s call) health(ctx context.Context, w http.ResponseWriter, _ *http.Request) error {
	if err := s.cc.WaitHealthy(ctx); err != nil {
		return err
	}
	reply(w, http.StatusOK, struct{}{})
	return nil
}

// leave hands over the shards and then the replicas. It continues if the client disconnects.
func (s call) leave(_ context.Context, w http.ResponseWriter, _ *http.Request) error {
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(LeaveTimeout + time.Minute)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.running, LeaveTimeout)
	defer cancel()
	if err := s.store.Leave(ctx); err != nil {
		return err
	}
	if err := s.cc.Leave(ctx); err != nil {
		s.stop(err) // the store is closed, so only a restart makes this server useful again
		return &Error{http.StatusServiceUnavailable, "restart the server and repeat the request: " + err.Error(), Unknown}
	}
	s.stop(ErrLeft)
	reply(w, http.StatusOK, struct{}{})
	return nil
}
