package replica

import (
	"context"
	"errors"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// fetchSnapshot gets a snapshot's file onto this node, if it is not here yet,
// and posts the state that it holds. A group has
// two under way at most: one that it wants, and one that its leader offers.
func (h *Runtime) fetchSnapshot(g *Replica, fetch snapkeeper.Fetch) {
	ref, holder := fetch.Ref, fetch.Holder
	var members []id.Node
	if g.state != nil {
		members = hostenv.NodesOf(g.state.Members)
		g.allowReserve(ref.Size, 0) // also with enough space now: the disk may fill during the transfer
	}
	var job func()
	job = func() {
		if s, err := h.fetch(g, ref, holder, members, job); !errors.Is(err, snapfiles.ErrPostponed) {
			g.Post(snapshotFetched{fetch, s, err})
		}
	}
	delegate, ok := h.Delegate(holder, members)
	if !ok || !snapfiles.IsWorthDelegating(ref) {
		h.Jobs.Transfers.Add(job)
		return
	}
	key := g.key
	h.Spawn(func() { // without a worker: this node may be the delegate of other groups
		h.Files.AwaitDelegate(key, ref, delegate)
		h.Jobs.Transfers.Add(job)
	})
}

// Prefetch answers a neighbor that waits for this replica to fetch a snapshot. It runs outside the step.
func (g *Replica) Prefetch(ctx context.Context, req *grouppb.FetchRequest) (wire.ProtoMessage, error) {
	ref, err := grouplog.DecodeRef(req.Ref)
	if err != nil {
		return nil, err
	}
	resp := &grouppb.PrefetchResponse{Received: g.host.Files.Received()}
	if !g.onDisk().hasSnapshot(g.localID, ref) {
		resp.Pending, err = Ask(ctx, g, prefetch{ref})
	}
	return resp, err
}

// NearbySnapshot returns the snapshot that a delegate holds, which is zero if it has the whole log.
func (h *Runtime) NearbySnapshot(key id.Group, delegate id.Node) (wire.ToldSnapshot, error) {
	resp, err := h.askEntries(h.Ctx, snapfiles.DelegateTimeout, delegate, &key, 0)
	if err != nil {
		return wire.ToldSnapshot{}, err
	}
	return wire.DecodeTold(resp.Snapshot, resp.Term)
}

// prefetch has the replica fetch a snapshot that it has skipped, and answers whether it is getting that one or is about to.
type prefetch struct{ ref snapshot.Ref }

func (p prefetch) serve(g *Replica, reply func(bool, error)) {
	if !g.isRunning() || g.snaps.HasFailed(p.ref) {
		reply(false, nil)
		return
	}
	g.carryOut(g.snaps.Prefetch(g.snapshotFacts(), p.ref))
	notAnnouncedYet := p.ref.Index > g.state.Announced.Ref.Index
	mayCatchUp := !g.quorumLost && g.health.MayWrite() // after a restart, its leader may not have reached it yet
	reply(notAnnouncedYet && mayCatchUp || g.files.IsPinned(p.ref), nil)
}

// loadPoint opens what a delivery starts from: the newest snapshot held, with
// the state as of it, or without one the state before the first entry.
func (h *Runtime) loadPoint(g *Replica) (*subscription.LoadPoint, error) {
	for {
		ref := g.newestSnapshot.Load()
		if ref == nil {
			return &subscription.LoadPoint{State: grouplog.NewState(g.key, g.genesis.Members, g.genesis.Options)}, nil
		}
		r, err := h.Snapshots.Open(g.localID, *ref)
		if err != nil {
			if newer := g.newestSnapshot.Load(); newer != nil && *newer != *ref {
				continue // replaced meanwhile
			}
			g.Post(Refetch{Ref: *ref, Cause: err})
			return nil, err
		}
		s, err := snapfiles.StateOf(g.Dir(), r)
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		return &subscription.LoadPoint{State: s, Reader: r, Ref: *ref}, nil
	}
}

// fetch gets a snapshot file for a replica. If the disk is full, the replica frees space for the next attempt.
func (h *Runtime) fetch(g *Replica, ref snapshot.Ref, holder id.Node, members []id.Node, job func()) (*grouplog.State, error) {
	s, _, err := h.Files.Fetch(g.Dir(), ref, holder, members, job)
	g.makeRoomAfter(err)
	return s, err
}

// snapshotFetched returns the result of fetchSnapshot to the step.
type snapshotFetched struct {
	snapkeeper.Fetch
	state *grouplog.State
	err   error
}

func (r snapshotFetched) handle(g *Replica) {
	switch r.Purpose {
	case snapkeeper.ForLog:
		g.carryOut(g.snaps.Fetched(g.snapshotFacts(), r.Ref, r.state, r.err))
	case snapkeeper.ForOffer:
		g.onOfferFetched(r)
	case snapkeeper.ForStart:
		if g.carryOut(g.snaps.StartFetched(g.now, r.Ref, r.err)); r.err == nil {
			g.startBehind(r.Ref, r.state)
		}
	}
}

// makeRoomAfter lets go of all but the newest snapshot if an error says that another one found no room: the next
// attempt does. It is for others than the group's step.
func (g *Replica) makeRoomAfter(err error) {
	if errors.Is(err, snapshot.ErrNoSpace) {
		g.Post(outOfSpace{})
	}
}

// outOfSpace says that a snapshot did not fit on the disk.
type outOfSpace struct{}

func (outOfSpace) handle(g *Replica) { g.carryOut(g.snaps.DropPrevious()) }
