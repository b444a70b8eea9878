package raftgroup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/sys/errno"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// HandleCall answers a call of another node's host, or of this one's.
func (h *Host) HandleCall(ctx context.Context, from id.Node, method uint16, request []byte) ([]byte, error) {
	ctx, cancel := h.env.Tasks.Within(ctx, h.env.CallTimeout)
	defer cancel()
	srv := rpcServer{h}
	var body wire.ProtoMessage
	var err error
	switch method {
	case wire.MethodJoin:
		body, err = srv.serveJoin(ctx, request)
	case wire.MethodReady:
		body, err = serveReplica(srv, request, func(g *replica.Replica, req *grouppb.ReadyRequest) (wire.ProtoMessage, error) {
			return replica.Ask(ctx, g, replica.AddLearner{Request: req})
		})
	case wire.MethodPlace:
		body, err = srv.servePlace(from, request)
	case wire.MethodAlter:
		body, err = srv.serveAlter(ctx, request)
	case wire.MethodDelete:
		body, err = srv.serveDelete(ctx, request, replica.Delete{})
	case wire.MethodDeleteUnused:
		body, err = srv.serveDelete(ctx, request, replica.Delete{OnlyUnused: true})
	case wire.MethodStanding:
		body, err = serveReplica(srv, request, func(g *replica.Replica, req *grouppb.ReplicaRequest) (wire.ProtoMessage, error) {
			return replica.Ask(ctx, g, replica.Standing{Request: req, From: from})
		})
	case wire.MethodHosting:
		body, err = srv.serveHosting(ctx, request)
	case wire.MethodDisowned:
		body, err = srv.serveDisowned(request)
	case wire.MethodSharedPrefix:
		body, err = srv.serveSharedPrefix(ctx, request)
	case wire.MethodPrefetch:
		body, err = srv.servePrefetch(ctx, request)
	case wire.MethodRoundTrips:
		body, err = h.rt.RoundTrips.Measure(ctx)
	case wire.MethodEntries:
		body, err = serveReplica(srv, request, (*replica.Replica).Entries)
	case wire.MethodLives:
		body, err = srv.serveLives(request)
	case wire.MethodRead:
		body, err = serveReplica(srv, request, func(g *replica.Replica, req *grouppb.ReplicaRequest) (wire.ProtoMessage, error) {
			point, err := g.ServeRead(ctx, from, req)
			return &grouppb.ReadResponse{Index: point.Index, Time: point.Time, Hinted: point.Hinted}, err
		})
	case wire.MethodHealth:
		body, err = srv.serveHealth(ctx, request)
	case wire.MethodKey:
		body, err = srv.serveKey(ctx, request)
	case wire.MethodTakeSnapshot:
		body, err = srv.serveTakeSnapshot(ctx, request)
	case wire.MethodDismiss:
		body, err = serveReplica(srv, request, func(g *replica.Replica, _ *grouppb.ReplicaRequest) (wire.ProtoMessage, error) {
			return &grouppb.ReadyResponse{}, g.DismissStopped(ctx)
		})
	case wire.MethodWritable:
		body, err = &grouppb.WritableResponse{}, srv.writable(ctx)
	case wire.MethodStandby:
		body, err = srv.serveStandby(ctx, request)
	case wire.MethodExit:
		body, err = srv.serveExit(from, request)
	case wire.MethodLoad:
		body, err = h.balancer.load(ctx)
	default:
		err = fmt.Errorf("%w: method %d", ErrNewerFormat, method)
	}
	return encodeAnswer(body, err), nil
}

// encodeAnswer encodes the error if there is one, and otherwise the body.
func encodeAnswer(body wire.ProtoMessage, err error) []byte {
	if err != nil {
		return grouplog.Marshal(new(wire.AnswerFor(err)))
	}
	return grouplog.Marshal(&grouppb.Answer{Body: grouplog.Marshal(body)})
}

// replicaRequest is a request for the replica of one incarnation of a group.
type replicaRequest interface {
	wire.ProtoMessage
	wire.GroupNamer
}

// serveReplica decodes a request, and has the replica that it names answer it.
func serveReplica[M any, P interface {
	*M
	replicaRequest
}](srv rpcServer, request []byte, answer func(*replica.Replica, P) (wire.ProtoMessage, error)) (wire.ProtoMessage, error) {
	req := P(new(M))
	g, err := srv.replicaAsked(request, req)
	if err != nil {
		return nil, err
	}
	return answer(g, req)
}

// replicaAsked reads a request into req, and finds the replica here that it is for.
func (srv rpcServer) replicaAsked(request []byte, req replicaRequest) (*replica.Replica, error) {
	h := srv.host
	if err := wire.Decode(request, req); err != nil {
		return nil, err
	}
	key, err := wire.GroupKey(req)
	if err != nil {
		return nil, err
	}
	g := h.registry.replica(key)
	if g == nil {
		return nil, fmt.Errorf("group %s: %w", key, api.ErrUnknownGroup)
	}
	return g, nil
}

// servePrefetch answers a neighbor that waits for this node to fetch a snapshot, for its replica or in order to make one.
func (srv rpcServer) servePrefetch(ctx context.Context, request []byte) (wire.ProtoMessage, error) {
	var req grouppb.FetchRequest
	if err := wire.Decode(request, &req); err != nil {
		return nil, err
	}
	key, err := wire.GroupKey(&req)
	if err != nil {
		return nil, err
	}
	fetching := srv.host.joins.isFetching(key.Structure) // first, since the attempt may end with a replica at any time
	if g := srv.host.registry.replica(key); g != nil {
		return g.Prefetch(ctx, &req)
	}
	return &grouppb.PrefetchResponse{Pending: fetching, Received: srv.host.rt.Files.Received()}, nil
}

// MaxMethod is the highest RPC method number that a host answers.
const MaxMethod uint16 = wire.LastMethod

// HandleStream serves an export or a snapshot's file to another node. If the file turns out to be damaged
// here, this node gets it again too.
func (h *Host) HandleStream(ctx context.Context, to id.Node, request []byte, w io.Writer) (err error) {
	if request, ok := bytes.CutPrefix(request, []byte(exportPrefix)); ok {
		return rpcServer{h}.serveExport(ctx, request, w)
	}
	var req grouppb.FetchRequest
	g, err := rpcServer{h}.replicaAsked(request, &req)
	if err != nil {
		return err
	}
	ref, err := grouplog.DecodeRef(req.Ref)
	if err != nil {
		return err
	}
	defer func() {
		if _, damaged := errors.AsType[*snapshot.DamageError](err); damaged || errno.Is(err, syscall.EIO) {
			g.Post(replica.Refetch{Ref: ref, Cause: err})
		}
	}()
	return h.rt.Files.Serve(ctx, g.Dir(), ref, req.Offset, to, w)
}

// rpcServer answers the RPCs of other hosts.
type rpcServer struct{ host *Host }

// serveHosting says whether this node has a replica. That it has not is for
// good: a deferred voter is created first, any other
// member was durable here before the group added it, nobody makes a
// replica of an ID that was used, and one that was set aside stays so until an
// operator says otherwise. Were it wrong, the group would have removed a
// replica without need, which harms nothing: it hears of it when it asks.
func (srv rpcServer) serveHosting(ctx context.Context, request []byte) (wire.ProtoMessage, error) {
	h := srv.host
	var req grouppb.ReplicaRequest
	if err := wire.Decode(request, &req); err != nil {
		return nil, err
	}
	key, err := wire.GroupKey(&req)
	if err != nil {
		return nil, err
	}
	undecided := h.startDeferred(ctx, api.Genesis{Group: key}) != nil
	g, r := h.registry.replica(key), id.Replica(req.Replica)
	here := g != nil && g.ID() == r
	resp := &grouppb.HostingResponse{Hosting: grouppb.HostingResponse_HELD}
	switch {
	case here && g.HasStopped(), h.offline.isRestarting(key, r), undecided && !here:
		resp.Hosting = grouppb.HostingResponse_STOPPED
	case !here && !h.registry.isPrepared(key.Structure, r):
		resp.Hosting = grouppb.HostingResponse_ABSENT
	case h.env.LogHasFailed(), h.env.LogHangs(): // whether it was started or not
		resp.Hosting = grouppb.HostingResponse_STOPPED
	}
	return resp, nil
}

// serveDisowned tells a leader which of the sessions that it lists no subscription on this node uses.
func (srv rpcServer) serveDisowned(request []byte) (wire.ProtoMessage, error) {
	var req wire.Sessions
	s, err := wire.StructureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	return &wire.Sessions{Sessions: srv.host.subscribers.disowned(s, req.Sessions)}, nil
}

// serveKey wraps every error in ErrRefused, because release 0.15 takes an untyped failure for "the node has the key".
func (srv rpcServer) serveKey(ctx context.Context, request []byte) (wire.ProtoMessage, error) {
	body, err := serveReplica(srv, request, func(g *replica.Replica, req *grouppb.KeyRequest) (wire.ProtoMessage, error) {
		return replica.Ask(ctx, g, replica.HasKey{Key: req.Key})
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", wire.ErrRefused, err)
	}
	return body, nil
}

// serveJoin answers a node that asks for a replica: see replica.Join.
func (srv rpcServer) serveJoin(ctx context.Context, request []byte) (wire.ProtoMessage, error) {
	h := srv.host
	var req grouppb.JoinRequest
	s, err := wire.StructureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	node, err := id.NodeFromBytes(req.Node)
	if err != nil {
		return nil, err
	}
	g, err := h.registry.groupOrWhy(s)
	if err != nil {
		return nil, err
	}
	if g.SharedStatus().IsLeader {
		h.ExpectJoin(node)
	}
	return replica.Ask(ctx, g, replica.Join{Request: &req, Node: node})
}

// servePlace answers a leader that asks this node to get a replica. It agrees only to what
// it can begin now: the leader asks again, or asks another node.
func (srv rpcServer) servePlace(from id.Node, request []byte) (wire.ProtoMessage, error) {
	h := srv.host
	var req grouppb.PlaceRequest
	s, err := wire.StructureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	if h.env.Leaving.Load() {
		return nil, fmt.Errorf("structure %s: %w: this node leaves", s, wire.ErrRefused)
	}
	if h.env.LogHangs() {
		return nil, fmt.Errorf("structure %s: %w: the disk here hangs", s, wire.ErrRefused)
	}
	if err := h.env.Log.Health(); err != nil {
		return nil, fmt.Errorf("structure %s: %w: %w", s, wire.ErrRefused, err)
	}
	h.mu.Lock()
	now := h.env.Clock.Now()
	j, already := h.joins.joining[s]
	var stuck error
	if already {
		stuck = j.stuck(now)
	}
	placed := 0
	for _, j := range h.joins.joining {
		if j.placed && j.stuck(now) == nil {
			placed++
		}
	}
	h.mu.Unlock()
	if stuck != nil {
		return nil, fmt.Errorf("structure %s: %w: none can be made: %w", s, wire.ErrRefused, stuck)
	}
	if !already && placed >= maxPlaced {
		return nil, fmt.Errorf("structure %s: %w: %d replicas are being made", s, api.ErrBusy, placed) // the leader asks again
	}
	if err := h.joins.beginJoin(s, from, joinState{wanted: true, placed: true}); err != nil {
		return nil, err
	}
	if len(h.joins.joinSlots) == cap(h.joins.joinSlots) { // the leader waits longer for who is busy
		return nil, fmt.Errorf("structure %s: %w: the new replica waits for its turn", s, api.ErrBusy)
	}
	return &grouppb.PlaceResponse{}, nil
}
