package sharded

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shard"
	"github.com/copycat-replication/copycat/structures/kv"
)

// maxWait bounds a request's wait for a moving key or an event. The router then asks again.
const maxWait = time.Second

// replica is this server's copy of a shard.
type replica struct {
	cc     copycat.CopyCat
	id     *copycat.ID
	server *pb.Server
	handle *base.Handle[shard.Outcome]
	state  *shard.Machine // guarded by handle
	wake   base.Wakeup    // for the mover

	current atomic.Pointer[copycat.Session] // the last one that a write has used

	// Cached for a tick, because a status costs more than a read.
	refreshed  atomic.Pointer[time.Time]
	identity   atomic.Pointer[pb.Replica]
	quorumLost atomic.Bool
}

// lacksQuorum also keeps identity current. A client's mirror has no status.
func (r *replica) lacksQuorum() bool {
	if at := r.refreshed.Load(); at != nil && time.Since(*at) >= tick {
		r.refresh()
	}
	return r.quorumLost.Load()
}

func (r *replica) refresh() *pb.Group {
	status, _ := r.cc.DataStructureStatus(r.id)
	r.identity.Store(&pb.Replica{Node: r.server.Node, Name: r.server.Name, Role: status.Role})
	r.quorumLost.Store(status.QuorumLost)
	r.refreshed.Store(new(time.Now()))
	return &pb.Group{Leader: status.Leader, Term: status.Term, Voters: status.Voters}
}

func (r *replica) outgoing() (out shard.Outgoing, err error) {
	err = r.handle.View(func() { out = r.state.Outgoing() })
	return out, err
}

func (r *replica) serve(ctx context.Context, req *pb.Request) *pb.Response {
	// Refusing at once leaves no doubt about a write, and keeps this shard's requests from piling up.
	if r.lacksQuorum() && req.Staleness == 0 {
		return failure(copycat.ErrNoQuorum)
	}
	// With a full disk this copy falls behind. It still reads and deletes if no other server can.
	if err := r.handle.Subscription().DiskFull(); err != nil && req.Type != pb.Request_STATUS && (!req.LastResort || !req.Command.FreesSpace()) {
		return failure(err)
	}
	resp, err := r.answer(ctx, req)
	if err != nil {
		return failure(err)
	}
	return resp
}

func (r *replica) answer(ctx context.Context, req *pb.Request) (resp *pb.Response, err error) {
	head := func() { resp = &pb.Response{Head: r.state.Head()} }
	newEvents := func() bool { r.state.NoteWatcher(); return r.state.Sequence() > req.Sequence }
	switch req.Type {
	case pb.Request_COMMAND:
		return r.propose(ctx, req)
	case pb.Request_FENCE:
		return &pb.Response{}, r.fence(ctx, req)
	case pb.Request_GET:
		return r.get(ctx, req)
	case pb.Request_LIST:
		return r.list(ctx, req)
	case pb.Request_EVENTS:
		err = cmp.Or(r.wait(ctx, newEvents), r.handle.View(func() { resp = r.state.Events(string(req.Key), req.Sequence) }))
		if req.KeysOnly {
			for _, e := range resp.GetEvents() {
				if e.Entry != nil {
					e.Entry = &kvpb.Entry{Key: e.Entry.Key}
				}
			}
		}
	case pb.Request_HEAD:
		upgraded := req.Upgrade && r.upgrade(ctx)
		err = r.handle.Read(ctx, nil, func() { r.state.NoteWatcher(); head(); resp.Upgraded = upgraded })
	case pb.Request_STATUS:
		if err = r.handle.View(func() { head(); resp.History = r.state.HistoryLimits() }); err == nil {
			resp.Group = r.refresh()
		}
	default:
		resp = &pb.Response{Code: pb.Code_MALFORMED}
	}
	return resp, err
}

// upgrade raises the shard to version 3, which moves expiring keys exactly, and reports whether it has that version.
func (r *replica) upgrade(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	return r.handle.RequireFor(ctx, base.V3, "a move of expiring keys (automatic)") == nil
}

// startTiming makes the shard keep idempotency keys for their window, once the upgrade to version 6 is final.
func (r *replica) startTiming(ctx context.Context) error {
	var timed bool
	err := r.handle.View(func() { timed = r.state.Timed() })
	if err == nil && !timed && r.handle.TryUpgrade(ctx, base.V6, "the window of idempotency keys (automatic)") {
		_, err = r.handle.ProposeAs(ctx, base.V6, &pb.Command{StartTiming: true})
	}
	return err
}

// wait fails only for want of a quorum. The caller answers whether or not the state has become ready.
func (r *replica) wait(ctx context.Context, ready func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	if err := r.handle.Wait(ctx, ready); errors.Is(err, copycat.ErrNoQuorum) {
		return err
	}
	return nil
}

func (r *replica) propose(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	if req.Command == nil {
		return &pb.Response{Code: pb.Code_MALFORMED}, nil
	}
	if version := shard.Version(req.Command); version > base.V1 {
		out, err := r.handle.ProposeAs(ctx, version, req.Command)
		return &pb.Response{Code: out.Code}, err
	}
	if req.Command.Write.GetToken() != 0 {
		if err := r.startTiming(ctx); err != nil {
			resp := failure(err)
			resp.Code = pb.Code_UNAVAILABLE // the write was not proposed
			return resp, nil
		}
	}
	if req.Session != 0 {
		if own, err := r.session(ctx); err != nil || own != req.Session {
			return &pb.Response{Code: pb.Code_WRONG_SESSION, Session: own}, err
		}
	}
	out, err := r.handle.ProposeInSession(ctx, copycat.SessionID(req.Session), req.Command)
	if out.Code == pb.Code_MOVING {
		_ = r.wait(ctx, func() bool { return r.state.Decides(req.Command.Write) }) // the next attempt reports it
	}
	resp := &pb.Response{Code: out.Code, Revision: out.Revision, Existed: out.Existed, Replayed: out.Replayed}
	if err != nil {
		resp = failure(err)
	}
	resp.Session = req.Session
	return resp, nil
}

// session waits until this replica has a session, and returns its ID.
func (r *replica) session(ctx context.Context) (uint64, error) {
	s := r.current.Load()
	if s == nil || s.Err() != nil {
		var err error
		if s, err = r.handle.Session(ctx); err != nil {
			return 0, err
		}
		r.handle.ReleaseSession() // it has no TTL
		r.current.Store(s)
	}
	return uint64(s.ID()), nil
}

// fence returns when the abandoned writes of a session have committed or never will.
func (r *replica) fence(ctx context.Context, req *pb.Request) error {
	if own := r.current.Load(); req.Arrived && own != nil && uint64(own.ID()) == req.Session {
		return r.handle.Sync(ctx, nil)
	}
	return r.handle.Subscription().CloseSession(ctx, copycat.SessionID(req.Session))
}

// read answers from a state that satisfies a level, and waits while the keys are moving.
func (r *replica) read(ctx context.Context, level copycat.ReadLevel, keys base.Keys, answer func() *pb.Response) (resp *pb.Response, err error) {
	levels := []copycat.ReadLevel{level}
	if err = r.handle.Read(r.handle.Reading(ctx, levels, keys), levels, func() { resp = answer() }); err != nil {
		return nil, err
	}
	if resp.Code == pb.Code_MOVING {
		err = r.wait(ctx, func() bool {
			resp = answer()
			return resp.Code != pb.Code_MOVING
		})
	}
	return resp, err
}

func (r *replica) get(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	keys := base.Keys{Start: string(req.Key), Single: true}
	resp, err := r.read(ctx, decodeLevel(req.Staleness), keys, func() *pb.Response { return r.state.Get(req.Key) })
	if err == nil {
		resp.Replica = r.identity.Load()
	}
	return resp, err
}

func (r *replica) list(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	// A stale copy of a shard that is giving or taking keys could omit some, or repeat another shard's.
	level := copycat.Linearizable
	if err := r.handle.View(func() {
		if r.state.Settled(req.Settled) {
			level = decodeLevel(req.Staleness)
		}
	}); err != nil {
		return nil, err
	}
	span := kv.Prefix(string(req.Key))
	return r.read(ctx, level, base.Keys{Start: max(span.Start, string(req.After)), End: span.End}, func() *pb.Response {
		return r.state.List(string(req.Key), string(req.After), int(min(req.Limit, MaxPage)))
	})
}
