package sharded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shard"
	"github.com/copycat-replication/copycat/structures/internal/shardmap"
)

const (
	// firstPatience bounds a forwarded request that is safe to repeat. It doubles with each timeout.
	firstPatience = maxWait + time.Second
	// firstBackoff is the pause after all servers have failed. It doubles up to a tick.
	firstBackoff = 2 * time.Millisecond
)

// router brings a request to a replica of its shard.
type router struct {
	cc       copycat.CopyCat
	service  string
	self     *pb.Server
	shardMap *shardmap.Machine
	host     *host
	client   *client // nil on a server
	running  context.Context
	routes   [MaxShards]atomic.Pointer[route]
	ledgers  [MaxShards]ledger
}

// route caches the order in which to try the other servers for one shard.
type route struct {
	version uint64 // of the shard map
	nodes   []string
	start   atomic.Uint32 // skips the nodes that have just failed
}

func (rt *router) settled() uint32 { return rt.shardMap.Current().Settled }

// route prefers live servers that serve the shard, and then this data center. It includes the other live
// servers, because the local map may be stale.
func (rt *router) route(index uint32) *route {
	current := rt.shardMap.Current()
	if r := rt.routes[index].Load(); r != nil && r.version == current.Version {
		return r
	}
	a := &pb.Assignment{}
	if int(index) < len(current.Shards) {
		a = current.Shards[index]
	}
	r, scores := &route{version: current.Version}, map[string]uint64{}
	for _, s := range current.Servers {
		if s.Node == rt.self.Node || !shardmap.Up(s) && !shardmap.Involves(a, s.Node) {
			continue
		}
		score := uint64(base.Hash(s.Node, []byte(rt.self.Node), uint64(index))) >> 32 // spreads the routers over equal servers
		for weight, good := range []bool{
			strings.EqualFold(s.DataCenter, rt.self.DataCenter), slices.Contains(a.Owners, s.Node), slices.Contains(a.Serving, s.Node), shardmap.Up(s),
		} {
			if good {
				score |= 1 << (32 + weight)
			}
		}
		r.nodes, scores[s.Node] = append(r.nodes, s.Node), score
	}
	slices.SortFunc(r.nodes, func(x, y string) int { return cmp.Compare(scores[y], scores[x]) })
	rt.routes[index].Store(r)
	return r
}

// attempts is the state of one request across servers and shards.
type attempts struct {
	req      *pb.Request
	patience time.Duration
	unknown  bool     // a command may have been committed
	noQuorum bool     // a replica has said so in this round
	diskFull bool     // a server has said so
	doubts   []*doubt // of a write
	detail   string   // of the latest failure that had one
}

func (a *attempts) repeatable() bool {
	w := a.req.Command.GetWrite()
	return w == nil || w.Token != 0
}

// followsWrites reports whether the request must not overtake the failed writes of its router.
func (a *attempts) followsWrites() bool {
	reads := a.req.Type == pb.Request_GET || a.req.Type == pb.Request_LIST
	return reads && a.req.Staleness == 0 || a.req.Command.GetWrite() != nil
}

// note records a response and reports whether the shard itself gave it.
func (a *attempts) note(resp *pb.Response) (answered bool) {
	a.detail, a.noQuorum = cmp.Or(resp.Detail, a.detail), a.noQuorum || resp.NoQuorum
	a.diskFull = a.diskFull || resp.DiskFull
	a.unknown = a.unknown || resp.Code == pb.Code_OUTCOME_UNKNOWN && a.req.Command != nil
	switch resp.Code {
	case pb.Code_UNAVAILABLE, pb.Code_OUTCOME_UNKNOWN, pb.Code_WRONG_SESSION:
		return false
	}
	return true
}

// mustStop reports whether another attempt could apply a write twice.
func (a *attempts) mustStop() bool { return a.unknown && !a.repeatable() }

func (a *attempts) failed(cause error) error {
	err := fmt.Errorf("shard %d is %w (%s)", a.req.Shard, ErrUnavailable, cmp.Or(a.detail, "no server has a current copy"))
	if a.req.LastResort {
		err = fmt.Errorf("%w: %w", err, copycat.ErrDiskFull)
	}
	if cause != nil {
		err = fmt.Errorf("%w: %w", err, cause)
	}
	return a.qualify(err)
}

// qualify adds to an error that the request may have had an effect, if so.
func (a *attempts) qualify(err error) error {
	if a.unknown {
		err = fmt.Errorf("%w: %w", structures.ErrOutcomeUnknown, err)
	}
	return err
}

// ask sends a request to req.Shard until it gets an answer.
func (rt *router) ask(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	return rt.follow(ctx, &attempts{req: req}, shardset.EndPoint)
}

// askOwner is ask for the shard that owns a point, which it leaves in req.Shard.
func (rt *router) askOwner(ctx context.Context, req *pb.Request, point uint64) (*pb.Response, error) {
	if shard.Covers(rt.shardMap.Current().Inconsistent, point) {
		return nil, ErrInconsistent
	}
	req.Shard = shardset.Owner(point, rt.settled())
	a := &attempts{req: req}
	resp, err := rt.follow(ctx, a, point)
	if resp == nil { // otherwise the shard's receipt makes the earlier attempts harmless
		for _, d := range a.doubts {
			rt.ledgers[d.shard].add(d)
		}
	}
	return resp, err
}

// follow returns a response exactly if a shard has decided the request.
func (rt *router) follow(ctx context.Context, a *attempts, point uint64) (*pb.Response, error) {
	req := a.req
	a.patience, req.RequireQuorum = firstPatience, copycat.IsQuorumRequired(ctx)
	for backoff := firstBackoff; ; {
		if rt.running.Err() != nil {
			return nil, a.failed(context.Cause(rt.running))
		}
		if ctx.Err() != nil || a.mustStop() || req.Shard >= MaxShards {
			return nil, a.failed(ctx.Err())
		}
		if a.followsWrites() {
			if err := rt.settle(ctx, req.Shard, point); err != nil {
				return nil, a.qualify(fmt.Errorf("settle an earlier write: %w", err))
			}
		}
		switch resp := rt.round(ctx, a); {
		case resp == nil && req.RequireQuorum && (a.noQuorum || rt.isCutOff(ctx)):
			return nil, a.failed(copycat.ErrNoQuorum)
		case resp == nil:
			req.LastResort = req.LastResort || a.diskFull
			_ = pace.Sleep(ctx, backoff)
			backoff = min(2*backoff, tick)
		case resp.Code == pb.Code_MOVED:
			req.Shard = shardset.Successor(point, req.Shard)
		case resp.Code == pb.Code_MOVING: // the replica has waited
			a.detail = "the key is moving to another shard"
		case a.unknown && (resp.Code == pb.Code_TOO_LARGE || resp.Code == pb.Code_FULL):
			// An earlier attempt may still commit: servers differ in their limits, and receipts expire.
			return nil, a.failed(refusal(resp))
		default:
			return resp, refusal(resp)
		}
	}
}

// isCutOff reports whether the shard map has no quorum here, if ctx requires one.
func (rt *router) isCutOff(ctx context.Context) bool {
	ctx, stop := rt.host.member.handle.Guard(ctx)
	defer stop()
	return errors.Is(ctx.Err(), copycat.ErrNoQuorum)
}

// round tries this server and then each other one. It returns nil if none can answer.
func (rt *router) round(ctx context.Context, a *attempts) *pb.Response {
	a.noQuorum = false
	if rt.client != nil {
		return rt.client.serve(ctx, a)
	}
	if resp := rt.try(ctx, a, rt.self.Node); a.note(resp) {
		return resp
	}
	r := rt.route(a.req.Shard)
	start, n := r.start.Load(), uint32(len(r.nodes))
	for i := uint32(0); i < n && ctx.Err() == nil && !a.mustStop(); i++ {
		at := (start + i) % n
		if resp := rt.try(ctx, a, r.nodes[at]); a.note(resp) {
			return resp
		}
		if !errors.Is(ctx.Err(), context.Canceled) {
			r.start.CompareAndSwap(at, (at+1)%n)
		}
	}
	return nil
}

// try asks one server. It binds a write to that server's session, which it may have to learn first.
func (rt *router) try(ctx context.Context, a *attempts, node string) (resp *pb.Response) {
	if a.req.Command.GetWrite() == nil {
		return rt.send(ctx, a, node, a.req)
	}
	l := &rt.ledgers[a.req.Shard]
	for range 2 {
		bound := l.bind(a.req, node)
		resp = rt.send(ctx, a, node, bound)
		switch resp.Code {
		case pb.Code_UNAVAILABLE:
		case pb.Code_OUTCOME_UNKNOWN:
			if d := newDoubt(bound, resp); d != nil && !slices.ContainsFunc(a.doubts, func(o *doubt) bool { return *o == *d }) {
				a.doubts = append(a.doubts, d)
			}
		default:
			if resp.Session != bound.Session {
				l.learn(node, resp.Session)
			}
		}
		if resp.Code != pb.Code_WRONG_SESSION {
			break
		}
	}
	return resp
}

func (rt *router) send(ctx context.Context, a *attempts, node string, req *pb.Request) *pb.Response {
	if node == rt.self.Node {
		return rt.host.serve(ctx, req)
	}
	if a.repeatable() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, a.patience)
		defer cancel()
	}
	began, resp := time.Now(), new(pb.Response)
	answer, err := rt.host.member.call(ctx, rt.cc, node, rt.service, base.Encode(req))
	a.patience = max(a.patience, min(2*time.Since(began), movePatience))
	if err == nil {
		err = resp.Unmarshal(answer)
	}
	switch {
	case errors.Is(err, copycat.ErrNotDelivered):
		return &pb.Response{Code: pb.Code_UNAVAILABLE, Detail: cmp.Or(a.detail, err.Error())}
	case err != nil:
		return &pb.Response{Code: pb.Code_OUTCOME_UNKNOWN, Detail: err.Error()}
	}
	return resp
}

// askAll sends a request to the first n shards at once.
func (rt *router) askAll(ctx context.Context, req pb.Request, n uint32) ([]*pb.Response, error) {
	responses := make([]*pb.Response, n)
	group, ctx := errgroup.WithContext(ctx)
	for index := range n {
		own := req
		own.Shard = index
		group.Go(func() (err error) {
			responses[index], err = rt.ask(ctx, &own)
			return err
		})
	}
	return responses, group.Wait()
}
