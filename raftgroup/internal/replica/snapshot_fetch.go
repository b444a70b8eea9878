package replica

import (
	"context"
	"errors"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// fetchSnapshot gets a snapshot's file onto this node, if it is not here yet,
// and calls done in the group's step with the state that it holds. A group has
// two under way at most: one that it wants, and one that its leader offers.
func (h *Runtime) fetchSnapshot(g *Replica, ref snapshot.Ref, holder id.Node, done func(*grouplog.State, error)) {
	var members []id.Node
	if g.state != nil {
		members = hostenv.NodesOf(g.state.Members)
		g.allowReserve(ref.Size, 0) // also with enough space now: the disk may fill during the transfer
	}
	var job func()
	job = func() {
		if s, err := h.fetch(g, ref, holder, members, job); !errors.Is(err, snapfiles.ErrPostponed) {
			g.Post(snapshotFetched{done, s, err})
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
	k := &g.snaps
	if !g.isRunning() || k.failed != nil && k.failed.ref == p.ref {
		reply(false, nil)
		return
	}
	if p.ref == g.state.Announced.Ref && p.ref.Index > k.held.Index {
		g.optional.takeNewest(g)
	}
	skippedEarlier := p.ref.Index > k.held.Index && p.ref.Index < g.state.Announced.Ref.Index
	if skippedEarlier && g.optional.isNewestOptional() && k.wanted.Index == 0 { // as a spare
		g.wakeLeader()
		k.onAnnounced(g, p.ref, id.Node{})
	}
	notAnnouncedYet := p.ref.Index > g.state.Announced.Ref.Index && p.ref.Index <= g.lastIndex
	reply(notAnnouncedYet || g.files.IsPinned(p.ref), nil)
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

// refetch gets a snapshot that is held in name, but whose file went bad, however long it
// takes until another holder can be reached; unless a newer one is on its way.
func (k *snapshotKeeper) refetch(g *Replica, ref snapshot.Ref, cause error) {
	if k.held != ref || k.fetching {
		return
	}
	g.noteError(cause)
	if k.wanted.Index < ref.Index {
		k.setWanted(g, ref)
		k.wantedBy, k.nextFetch = g.state.Announced.Node, g.now
	}
	k.makeRoom(g, ref.Size) // the file stays until another copy is here
	k.fetchWanted(g)
}

// replaceLost follows a failed attempt to get the held snapshot again. Where snapshots are optional, no other node need
// have it. The replica then takes the newest one or, if that is the lost one and the failure repeats, an older one.
func (k *snapshotKeeper) replaceLost(g *Replica, failedBefore bool) {
	switch {
	case !g.isRunning() || !g.optional.isNewestOptional():
	case g.state.Announced.Ref.Index > k.held.Index:
		g.optional.takeNewest(g)
	case failedBefore:
		k.fetching = true
		g.host.awaitNewerSnapshot(g, k.held)
	}
}

// retainSnapshots removes the files that no frame names any more.
func (h *Runtime) retainSnapshots(g *Replica) {
	h.Jobs.Files.AddOnce(g, func() { h.Files.RemoveOld(g.Dir()) })
}

// fetch gets a snapshot file for a replica. If the disk is full, the replica frees space for the next attempt.
func (h *Runtime) fetch(g *Replica, ref snapshot.Ref, holder id.Node, members []id.Node, job func()) (*grouplog.State, error) {
	s, _, err := h.Files.Fetch(g.Dir(), ref, holder, members, job)
	g.makeRoomAfter(err)
	return s, err
}

// snapshotFetched returns the result of fetchSnapshot to the step that began it.
type snapshotFetched struct {
	done  func(*grouplog.State, error)
	state *grouplog.State
	err   error
}

func (r snapshotFetched) handle(*Replica) { r.done(r.state, r.err) }

// makeRoom lets go of all but the newest snapshot if the next one, of so many bytes or a quarter more,
// will find no room beside them.
func (k *snapshotKeeper) makeRoom(g *Replica, size int64) {
	if !g.onDisk().hasRoom(uint64(size + size/4)) {
		k.dropPrevious(g)
	}
}

// makeRoomAfter lets go of all but the newest snapshot if an error says that another one found no room: the next
// attempt does. It is for others than the group's step.
func (g *Replica) makeRoomAfter(err error) {
	if errors.Is(err, snapshot.ErrNoSpace) {
		g.Post(outOfSpace{})
	}
}

// dropPrevious lets go of all but the newest snapshot: of the one before, which only those miss who are still
// fetching it, and of files that no frame has come to name. Without the next one, the log would fill the disk
// for good.
func (k *snapshotKeeper) dropPrevious(g *Replica) {
	k.previous = snapshot.Ref{}
	g.files.SetNamed(g.files.Names()[0], k.previous) // held, also while the replica waits for that file
	g.files.LetGo.Store(true)
	g.host.retainSnapshots(g)
}

// outOfSpace says that a snapshot did not fit on the disk.
type outOfSpace struct{}

func (outOfSpace) handle(g *Replica) { g.snaps.dropPrevious(g) }
