package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/errno"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// fetchStall is how long a transfer may stand still before another holder is
// tried. There is no limit on a whole transfer: one that moves is not given up.
const fetchStall = 15 * time.Second

// avoidStalled is for how long a node from which a transfer or an answer stood still is tried last, for all
// groups: it may serve messages while its disk hangs, and each of thousands would find out anew.
const avoidStalled = time.Minute

// errStalled says that a transfer stood still for too long.
var errStalled = errors.New("transfer stands still")

// toldSnapshot is one that a replica is to start behind on another's word, and not by its leader's offer.
// It must start in the term of who has told it. Raft answers an append from before the commit index with
// "I have all up to there", unseen; a leader from before the term in which that was committed may have
// other entries there, and would count this replica for them.
type toldSnapshot struct {
	SnapshotRef
	toldIn uint64 // never less than Term
}

// decodeTold reads a snapshot and its teller's term, which an older binary leaves out.
func decodeTold(m *grouppb.SnapshotRef, term uint64) (toldSnapshot, error) {
	ref, err := grouplog.DecodeRef(m)
	if err == nil && term > maxNumber {
		err = fmt.Errorf("%w: snapshot told in term %d", errBadMessage, term)
	}
	return toldSnapshot{ref, max(term, ref.Term)}, err
}

// fetchSnapshot gets a snapshot's file onto this node, if it is not here yet,
// and calls done in the group's step with the state that it holds. A group has
// two under way at most: one that it wants, and one that its leader offers.
func (h *Host) fetchSnapshot(g *Group, ref SnapshotRef, holder id.Node, done func(*grouplog.State, error)) {
	var members []id.Node
	if g.state != nil {
		members = nodesOf(g.state.Members)
	}
	h.jobs.transfers.add(func() {
		s, _, err := h.fetch(g, ref, holder, members)
		g.call(func() { done(s, err) })
	})
}

// nodesOf lists where members live, by their ReplicaIDs: what is tried first
// must not depend on map order.
func nodesOf(members map[id.Replica]id.Node) []id.Node {
	nodes := make([]id.Node, 0, len(members))
	for _, r := range slices.Sorted(maps.Keys(members)) {
		nodes = append(nodes, members[r])
	}
	return nodes
}

// errNothingCame says that not a byte of a snapshot was to be had.
var errNothingCame = errors.New("nothing came")

// fetch gets a snapshot's file from one holder after the other. What came in
// vain stays for the next try; received tells how many bytes that is. What is left of
// older ones makes room first: they may not come again.
func (h *Host) fetch(g *Group, ref SnapshotRef, holder id.Node, members []id.Node) (_ *grouplog.State, received int64, _ error) {
	cleared := g.files.clear(h.snaps, g.localID)
	s, err := h.snapshotState(g, ref)
	if err == nil && ref == g.files.names()[0] {
		err = h.snaps.Verify(g.localID, ref) // it could not be read; another copy may have replaced it since
	}
	if err == nil {
		return s, 0, h.snaps.Confirm(g.localID) // found, perhaps of a process that ended amid its commit
	}
	errs := []error{fmt.Errorf("group %s: snapshot %d: no holder reached", g.key, ref.Index), cleared}
	var damage *snapshot.DamageError
	if errors.As(err, &damage) {
		h.cfg.Logger.Error("snapshot damaged: set aside, fetching it again", "group", g.key.String(), "snapshot", ref.Index, "error", err)
		errs = append(errs, g.files.change(func() error { return h.snaps.SetAside(g.localID, ref) }))
	}
	for _, node := range h.sources(g.key.Structure, holder, members) {
		began := h.cfg.Clock.Now()
		n, err := h.fetchFrom(g, ref, node)
		received += n
		if err == nil {
			s, err := h.snapshotState(g, ref)
			return s, received, err
		}
		if h.ctx.Err() != nil || errors.Is(err, errReplicaRemoved) {
			return nil, received, err
		}
		if now := h.cfg.Clock.Now(); errors.Is(err, errStalled) || n == 0 && now.Sub(began) >= h.cfg.CallTimeout {
			h.stalled.Store(node, now)
		}
		errs = append(errs, fmt.Errorf("from node %s: %w", node, err))
	}
	if received == 0 {
		errs = append(errs, errNothingCame)
	}
	err = errors.Join(errs...)
	g.makeRoomAfter(err)
	return nil, received, err
}

// sources orders who may have a snapshot: those in this node's data center
// first, since the WAN is what a snapshot should cross least, then the nearest, and last
// those from which nothing came lately.
func (h *Host) sources(s id.Structure, holder id.Node, members []id.Node) []id.Node {
	dc := make(map[id.Node]string)
	for _, n := range h.dir.Nodes() {
		dc[n.ID] = n.DataCenter
	}
	all := append([]id.Node{holder}, h.dir.Holders(s)...)
	all = append(all, members...)
	var near, far []id.Node
	for _, n := range all {
		_, live := dc[n]
		switch {
		case n == h.cfg.Node || n.IsZero() || slices.Contains(near, n) || slices.Contains(far, n):
		case live && dc[n] == dc[h.cfg.Node]:
			near = append(near, n)
		default:
			far = append(far, n)
		}
	}
	all = append(near, h.nearestFirst(far)...)
	return h.stalledLast(all, &h.stalled)
}

// stalledLast puts those nodes behind the others, in place, for which stalled has a recent time.
func (h *Host) stalledLast(all []id.Node, stalled *sync.Map) []id.Node {
	now, last := h.cfg.Clock.Now(), []id.Node(nil)
	all = slices.DeleteFunc(all, func(n id.Node) bool {
		at, ok := stalled.Load(n)
		if ok = ok && now.Sub(at.(time.Time)) < avoidStalled; ok {
			last = append(last, n)
		}
		return ok
	})
	return append(all, last...)
}

// nearestFirst orders nodes by their round trips, those that are not known last.
func (h *Host) nearestFirst(nodes []id.Node) []id.Node {
	if h.cfg.RTT == nil {
		return nodes
	}
	away := make(map[id.Node]time.Duration, len(nodes))
	for _, n := range nodes {
		away[n] = math.MaxInt64
		if rtt, ok := h.cfg.RTT(n); ok {
			away[n] = rtt
		}
	}
	slices.SortStableFunc(nodes, func(a, b id.Node) int { return cmp.Compare(away[a], away[b]) })
	return nodes
}

// fetchFrom gets a snapshot's file from one node. received is how many bytes that brought.
func (h *Host) fetchFrom(g *Group, ref SnapshotRef, node id.Node) (received int64, err error) {
	var r *snapshot.Receiver
	if err := g.files.change(func() (err error) { r, err = h.snaps.Receive(g.localID, ref); return err }); err != nil {
		return 0, err
	}
	received, err = h.receiveFrom(g, r, ref, node)
	if err != nil {
		return received, errors.Join(withNewerFormat(err), r.Close()) // the part that came stays, for the next try
	}
	return received, errors.Join(g.files.change(r.Commit), r.Close())
}

// receiveFrom copies what another node streams, from where the file here ends. It gives up
// when nothing has come for fetchStall.
func (h *Host) receiveFrom(g *Group, r *snapshot.Receiver, ref SnapshotRef, node id.Node) (received int64, err error) {
	key := g.key
	req := grouppb.FetchRequest{
		Structure: key.Structure[:], Birth: key.Incarnation.Birth, Recovery: key.Incarnation.Recovery,
		Ref: grouplog.EncodeRef(ref), Offset: r.Offset(),
	}
	body, err := req.Marshal()
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancelCause(h.ctx)
	defer cancel(nil)
	stall := time.AfterFunc(fetchStall, func() { cancel(fmt.Errorf("%w for %s", errStalled, fetchStall)) })
	defer stall.Stop()
	in, err := h.net.Fetch(ctx, node, body)
	if err != nil {
		return 0, errors.Join(err, context.Cause(ctx))
	}
	defer in.Close() // again, perhaps: closing twice does nothing
	// Not every stream hears of the context while it is read: closing it ends the read.
	closed := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { defer close(closed); in.Close() })
	defer func() {
		if !stop() {
			<-closed
		}
	}()
	moved := func() error {
		g.files.lost.Store(false)
		if g.files.gone.Load() {
			return fmt.Errorf("group %s: %w", key, errReplicaRemoved)
		}
		return nil
	}
	received, err = io.Copy(r, &pacedReader{ctx, h, &movingReader{in, stall, moved}})
	if err != nil {
		err = errors.Join(err, context.Cause(ctx))
	}
	return received, err
}

// movingReader tells that a stream moves, and hears whether it is still wanted. What this
// node does between two reads is no stall: it may have to wait for its share of the bandwidth.
type movingReader struct {
	io.Reader
	stall *time.Timer
	moved func() error
}

func (m *movingReader) Read(p []byte) (int, error) {
	m.stall.Reset(fetchStall)
	n, err := m.Reader.Read(p)
	m.stall.Stop()
	if n > 0 {
		if merr := m.moved(); merr != nil {
			return n, merr
		}
	}
	return n, err
}

// HandleStream serves a snapshot's file to another node. If it turns out to be damaged
// here, this node gets it again too.
func (h *Host) HandleStream(ctx context.Context, to id.Node, request []byte, w io.Writer) (err error) {
	var req grouppb.FetchRequest
	g, err := h.replicaAsked(request, &req)
	if err != nil {
		return err
	}
	ref, err := grouplog.DecodeRef(req.Ref)
	if err != nil {
		return err
	}
	defer func() {
		var damage *snapshot.DamageError
		if errors.As(err, &damage) || errno.Is(err, syscall.EIO) {
			g.call(func() { g.refetch(ref, err) })
		}
	}()
	in, err := h.snaps.Raw(g.localID, ref, req.Offset)
	if err != nil {
		return err
	}
	defer in.Close()
	defer g.files.beginTransfer(transfer{ref, to})()
	if _, err := io.Copy(&pacedWriter{ctx, h, w}, in); err != nil {
		return fmt.Errorf("group %s: serve snapshot %d: %w", g.key, ref.Index, err)
	}
	g.files.sent.Store(ref.Index)
	return ctx.Err()
}

// snapshotState reads the applied state out of a snapshot's head.
func (h *Host) snapshotState(g *Group, ref SnapshotRef) (*grouplog.State, error) {
	r, err := h.snaps.Open(g.localID, ref)
	if err != nil {
		return nil, withNewerFormat(err)
	}
	defer r.Close()
	return stateOf(g, r)
}

// withNewerFormat makes the store's error for a file of a newer version the one that users know.
func withNewerFormat(err error) error {
	if errors.Is(err, snapshot.ErrNewerFormat) {
		return fmt.Errorf("%w: %w", ErrNewerFormat, err)
	}
	return err
}

// stateOf decodes the state in a snapshot's head, and checks that it is of this group.
func stateOf(g *Group, r *snapshot.Reader) (*grouplog.State, error) {
	head := r.Head()
	// A group that was rebuilt goes on with the snapshots of its life before.
	ours := head.Incarnation == g.key.Incarnation || (head.Incarnation.Birth == g.key.Incarnation.Birth && head.Incarnation.Less(g.key.Incarnation))
	if head.Structure != g.key.Structure || !ours {
		return nil, fmt.Errorf("group %s: snapshot is of %s@%s", g.key, head.Structure, head.Incarnation)
	}
	s, err := grouplog.DecodeState(g.key, head.State)
	if err != nil {
		return nil, err
	}
	// Who wrote it may have a bug, or lie: a replica that starts here would stand
	// at another place than its log, and stop at the next entry.
	if s.Index != head.Index || s.Term != head.Term || s.Commits != head.Commits {
		return nil, fmt.Errorf("group %s: %w: the state in snapshot %d of index %d, term %d is that of commit %d, index %d, term %d",
			g.key, ErrMalformedEntry, head.Commits, head.Index, head.Term, s.Commits, s.Index, s.Term)
	}
	return s, nil
}

// loadPoint opens what a delivery starts from: the newest snapshot held, with
// the state as of it, or without one the state before the first entry.
func (h *Host) loadPoint(g *Group) (*loadPoint, error) {
	for {
		ref := g.newestSnapshot.Load()
		if ref == nil {
			return &loadPoint{state: grouplog.NewState(g.key, g.genesis.Members, g.genesis.Options)}, nil
		}
		r, err := h.snaps.Open(g.localID, *ref)
		if err != nil {
			if newer := g.newestSnapshot.Load(); newer != nil && *newer != *ref {
				continue // replaced meanwhile
			}
			g.call(func() { g.refetch(*ref, err) })
			return nil, err
		}
		s, err := stateOf(g, r)
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		return &loadPoint{state: s, reader: r, ref: *ref}, nil
	}
}

// snapshotIndex is that of the newest snapshot held; 0: there is none.
func (g *Group) snapshotIndex() uint64 {
	if ref := g.newestSnapshot.Load(); ref != nil {
		return ref.Index
	}
	return 0
}

// loadPoint is a place from which delivery can go on.
type loadPoint struct {
	state  *grouplog.State
	reader *snapshot.Reader // nil: the place before the first entry
	ref    SnapshotRef
}

// refetch gets a snapshot that is held in name, but whose file went bad, however long it
// takes until another holder can be reached; unless a newer one is on its way.
func (g *Group) refetch(ref SnapshotRef, cause error) {
	k := &g.snaps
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
