package sharded

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/ability"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shard"
	"github.com/copycat-replication/copycat/structures/internal/shardmap"
)

// maxMoves bounds the segments that one server moves at a time.
const maxMoves = 2

// host subscribes to the shards that the map gives this server.
type host struct {
	cc        copycat.CopyCat
	placement []copycat.AllocationOption
	member    *member
	replicas  [MaxShards]atomic.Pointer[replica] // nil unless it has caught up
	failures  [MaxShards]atomic.Pointer[error]   // why the last subscription failed
	moves     chan struct{}                      // a semaphore
}

func newHost(cc copycat.CopyCat, placement []copycat.AllocationOption, m *member) *host {
	return &host{cc: cc, placement: placement, member: m, moves: make(chan struct{}, maxMoves)}
}

// plainNode returns the node behind a result of copycat.Existing or an argument of copycat.KeepOpen. Their rules
// are for the shard map only. The host must be able to create a shard, and subscribes to shards again by itself.
func plainNode(cc copycat.CopyCat) copycat.CopyCat {
	if view, ok := cc.(ability.View[copycat.CopyCat]); ok {
		return view.Plain()
	}
	return cc
}

// run starts and stops a goroutine for each shard. It never waits for a quorum.
func (h *host) run(ctx context.Context, rt *router) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	var stops [MaxShards]context.CancelFunc
	var turns [MaxShards]iolock.Mutex // a shard's subscription ends before its next one starts
	for first := true; ctx.Err() == nil; first = false {
		changed, _ := h.member.handle.Watch(func() {}) // an error ends ctx
		for i, a := range h.member.state.Current().Shards {
			switch wanted := shardmap.Involves(a, h.member.self.Node); {
			case wanted && stops[i] == nil:
				owned, stop := context.WithCancel(ctx)
				if stops[i] = stop; first && h.member.stale { // a shard that comes later must catch up before it is served
					owned = copycat.AllowStale(owned)
				}
				tasks.Go(func() {
					turns[i].Lock()
					defer turns[i].Unlock()
					h.keep(owned, uint32(i), rt)
				})
			case !wanted && stops[i] != nil:
				stops[i]()
				stops[i] = nil
			}
			if r := h.replicas[i].Load(); r != nil {
				r.wake.Notify()
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// keep serves a shard until ctx ends, and subscribes again whenever the subscription fails.
func (h *host) keep(ctx context.Context, index uint32, rt *router) {
	defer h.failures[index].Store(nil)
	for backoff := tick; ctx.Err() == nil; backoff = min(2*backoff, 16*tick) {
		if err := h.subscribe(ctx, index, rt); err != nil {
			if errors.Is(err, copycat.ErrDeleted) {
				err = errors.Join(err, h.recreate(ctx, index, rt))
			}
			h.failures[index].Store(&err)
		}
		_ = pace.Sleep(ctx, backoff)
	}
}

func (h *host) subscribe(ctx context.Context, index uint32, rt *router) (err error) {
	cfg := base.Config{Format: shard.Format, Name: shardset.ShardName(h.member.prefix(), index)}
	if cfg.Placement, err = h.placementOf(ctx, index); err != nil {
		return err
	}
	if cfg.Subscribe, err = h.member.shardOptions(); err != nil {
		return err
	}
	history, err := h.historyOf(ctx, index, rt)
	if err != nil {
		return err
	}
	r := &replica{
		cc: h.cc, id: copycat.NamedID(cfg.Name), server: &h.member.self,
		state: shard.New(index, h.member.state.Current().Initial), wake: base.NewWakeup(),
	}
	r.state.InitHistory(history)
	if r.handle, err = base.Open(ctx, h.cc, cfg, r.state); err != nil {
		return err
	}
	defer closeHandle(r.handle)
	r.refresh()
	status, _ := h.cc.DataStructureStatus(r.id)
	h.member.rebuilds.note(shardSlot(index), status.Incarnation)
	h.member.rebuilt.Notify()
	h.publish(index, r)
	defer h.publish(index, nil)
	m := mover{index: index, source: r, router: rt, member: h.member, slots: h.moves, limits: moveLimits}
	return m.run(ctx)
}

func (h *host) publish(index uint32, r *replica) {
	h.replicas[index].Store(r)
	h.member.wake.Notify()
}

// guard is base.Replica.Guard for all shards that this server holds.
func (h *host) guard(ctx context.Context) (_ context.Context, stop func()) {
	var stops []context.CancelFunc
	for i := range h.replicas {
		if r := h.replicas[i].Load(); r != nil {
			ctx, stop = r.handle.Guard(ctx)
			stops = append(stops, stop)
		}
	}
	return ctx, func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// layouts returns shardmap.Report.Layouts.
func (h *host) layouts() (layouts [MaxShards]uint32) {
	for i := range layouts {
		if r := h.replicas[i].Load(); r != nil {
			out, _ := r.outgoing() // zero if the replica has stopped
			layouts[i] = out.Layout
		}
	}
	return layouts
}

// serve answers a request from the local replica. It never forwards.
func (h *host) serve(ctx context.Context, req *pb.Request) *pb.Response {
	if req.Shard >= MaxShards {
		return &pb.Response{Code: pb.Code_MALFORMED}
	}
	if r := h.replicas[req.Shard].Load(); r != nil {
		if h.member.awaitsAudit(req) {
			return &pb.Response{Code: pb.Code_UNAVAILABLE, Detail: "it was rebuilt, and waits until all shards have been checked"}
		}
		return r.serve(ctx, req)
	}
	if err := h.failures[req.Shard].Load(); err != nil {
		return &pb.Response{Code: pb.Code_UNAVAILABLE, Detail: (*err).Error()}
	}
	return &pb.Response{Code: pb.Code_UNAVAILABLE}
}

func (h *host) handleCall(ctx context.Context, request []byte) ([]byte, error) {
	var req pb.Request
	if err := req.Unmarshal(request); err != nil {
		return nil, err
	}
	if req.RequireQuorum {
		ctx = copycat.RequireQuorum(ctx)
	}
	return h.serve(ctx, &req).Marshal()
}
