package raftgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

const (
	announceRetry = 2 * time.Second
	fetchRetry    = 2 * time.Second
	roomRetry     = 10 * fetchRetry // each attempt costs the log the files that it keeps for new segments
	// maxMisses is how often an announced snapshot is looked for in vain: for a minute or more.
	maxMisses = 30
	// busyRetry is the pause after a holder was too busy to send a snapshot: each attempt asks all members.
	busyRetry = 10 * time.Second
	// logFirst is how long an announced snapshot waits after an append that was not the last one.
	logFirst = 10 * time.Second
	// catchUpLog times the size of the newest snapshot, or Config.CompactionBytes if that is more,
	// is kept of the log while a member catches up: by its leader, and by itself before it
	// fetches a snapshot that was announced meanwhile.
	catchUpLog = 4
)

// snapshotKeeper is what a group's step knows of snapshots: the one it holds,
// the one that the log announced and it does not hold yet, the one that raft's
// leader offered because the log before it is gone, and the one that was made
// here and is not announced yet.
type snapshotKeeper struct {
	held     SnapshotRef // named by a durable frame
	previous SnapshotRef
	adopting SnapshotRef // its frame is under way

	wanted    SnapshotRef // announced
	wantedBy  id.Node
	misses    int32 // how often in a row no other node had any of that one, although there was a leader
	givenUp   int32 // how many were, since one was held; after the second, the fault is not with them
	fetching  bool
	nextFetch time.Time
	logUntil  time.Time // until then, more of the log is taken to be on its way

	failed *failedFetch // the last one; nil: none has

	offered      *raftpb.Message // held back until the file is here
	offeredRef   *SnapshotRef    // what it refers to; nil most of the time, in most groups
	offeredState *grouplog.State

	made        SnapshotRef // by a subscription here, to be announced
	announcedAt time.Time
}

// failedFetch is a snapshot that a replica could not fetch or install.
type failedFetch struct {
	ref SnapshotRef
	err error
}

// noteFailure records why a snapshot was not fetched or installed.
func (k *snapshotKeeper) noteFailure(g *Group, ref SnapshotRef, err error) {
	if ref == k.held {
		err = fmt.Errorf("%w: %w", ErrSnapshotLost, err)
	}
	k.failed = &failedFetch{ref, err}
	g.noteError(err)
}

// fetchError returns the last failure, as long as that snapshot or a newer one is still missing.
func (k *snapshotKeeper) fetchError() error {
	if f := k.failed; f != nil && (k.held.Index < f.ref.Index || k.wanted == f.ref) {
		return f.err
	}
	return nil
}

// onAnnounced reacts to a committed announcement: whoever lacks the file fetches it.
func (k *snapshotKeeper) onAnnounced(g *Group, ref SnapshotRef, holder id.Node) {
	if ref.Index > k.held.Index {
		k.setWanted(g, ref)
		k.wantedBy, k.nextFetch = holder, g.now
	}
	if k.made.Index <= ref.Index {
		k.dropMade(g)
	}
	k.fetchWanted(g)
}

// fetchWanted gets the announced snapshot, or finds it here, and adopts it. That goes for
// one that is not the newest any more, too: where each transfer takes longer than it takes
// the group to make the next snapshot, there would never be one to adopt.
func (k *snapshotKeeper) fetchWanted(g *Group) {
	ref := k.wanted
	if ref.Index == 0 || k.fetching || g.now.Before(k.nextFetch) || k.offered != nil { // what is offered is newer
		return
	}
	if ref.Index > k.held.Index && g.now.Before(k.logUntil) && g.mayKeepLog(k.held.Index) {
		return // both may share a narrow link, and the log would fall behind further
	}
	k.fetching = true
	last := k.previous.Index == 0 // nothing is left to let go of for its room
	g.files.pin(ref)
	g.host.fetchSnapshot(g, ref, k.wantedBy, func(s *grouplog.State, err error) {
		defer g.files.unpin(ref)
		k.fetching = false
		k.nextFetch = g.now.Add(fetchRetry)
		switch {
		case err == nil:
			k.adopt(g, ref, s)
			if k.wanted == ref {
				k.setWanted(g, SnapshotRef{})
			}
		case k.wanted == ref:
			g.host.warnPeer(g.log, k.wantedBy, "snapshot not fetched, will try again", "snapshot", ref.Index, "error", err)
			k.noteFailure(g, ref, err)
			switch {
			case errors.Is(err, snapshot.ErrNoSpace) || errors.Is(err, snapshot.ErrReceiving):
				k.misses = 0 // that is up to this node: others may have it
				if last && errors.Is(err, snapshot.ErrNoSpace) {
					k.nextFetch = g.now.Add(roomRetry)
				}
			case ref == k.held:
				g.leader.snapshotWanted = true // if nobody has it any more, members that lag need another one
			case !errors.Is(err, errNothingCame):
				k.misses = 0
			case errors.Is(err, ErrBusy): // that node may have it, and all of a large group want it
				k.nextFetch = g.now.Add(busyRetry)
			case g.lead != raft.None:
				k.misses++
			}
			if k.misses == maxMisses {
				k.setWanted(g, SnapshotRef{}) // it was lost: the leader has another one made
				k.givenUp++
			}
		}
	})
}

// setWanted replaces what is wanted; its file stays, if it is here, until a frame names it.
func (k *snapshotKeeper) setWanted(g *Group, ref SnapshotRef) {
	if ref.Index != 0 {
		g.files.pin(ref)
	}
	if k.wanted.Index != 0 {
		g.files.unpin(k.wanted)
	}
	k.wanted, k.misses = ref, 0
	g.statusDirty = g.statusDirty || k.failed != nil
}

// adopt commits a snapshot whose file is complete here: one frame names it,
// and lets go of the log before it, less a tail for followers that lag a little.
func (k *snapshotKeeper) adopt(g *Group, ref SnapshotRef, s *grouplog.State) {
	if g.failure != nil || ref.Index <= k.held.Index || ref.Index <= k.adopting.Index || ref.Index > g.state.Index {
		return
	}
	k.adopting = ref
	g.files.pin(ref)
	a := &pendingAppend{ref: ref, adopt: s}
	a.updates[0] = wal.Update{Group: g.localID, Compact: g.compactTo(ref)}
	meta := g.record
	meta.Previous, meta.Snapshot = meta.Snapshot, grouplog.EncodeRef(ref)
	data, err := encodeReplica(meta, g.genesis)
	if err != nil {
		g.fail(err)
		return
	}
	g.record = meta
	a.updates[0].Meta = data
	g.hardDirty = true // the frame of a snapshot carries the hard state too
	g.queueAppend(a)
	g.submitAppends()
}

// adopted runs when the frame is durable.
func (k *snapshotKeeper) adopted(g *Group, a *pendingAppend) {
	k.previous, k.held, k.givenUp = k.held, a.ref, 0
	g.offerSnapshot(a.ref, a.adopt)
	g.log.Info("snapshot held", "index", a.ref.Index, "commits", a.ref.Commits, "bytes", a.ref.Size)
	g.files.setNamed(k.held, k.previous)
	g.files.unpin(a.ref)
	g.host.retainSnapshots(g)
}

// offerSnapshot makes ref what raft sends to followers that need one.
func (g *Group) offerSnapshot(ref SnapshotRef, s *grouplog.State) {
	offer := grouppb.SnapshotOffer{Ref: grouplog.EncodeRef(ref), Holder: g.host.cfg.Node[:]}
	data, err := offer.Marshal()
	if err != nil {
		g.fail(fmt.Errorf("group %s: encode snapshot offer: %w", g.key, err))
		return
	}
	g.newestSnapshot.Store(&ref)
	g.statusDirty = true
	g.tail.reach = catchUpLog * max(uint64(ref.Size), g.host.cfg.CompactionBytes)
	g.store.offer = &raftpb.Snapshot{
		Data:     data,
		Metadata: &raftpb.SnapshotMetadata{Index: new(ref.Index), Term: new(ref.Term), ConfState: s.Conf},
	}
}

// dropMade lets go of what was made here: it was announced, and is wanted by
// now, or another one was instead, which needs its room.
func (k *snapshotKeeper) dropMade(g *Group) {
	if k.made.Index != 0 {
		g.files.unpin(k.made)
		k.made = SnapshotRef{}
		g.host.retainSnapshots(g)
	}
}

// onMade hears of a snapshot that a subscription of this replica has stored.
func (k *snapshotKeeper) onMade(g *Group, ref SnapshotRef) {
	k.dropMade(g)
	k.made, k.announcedAt = ref, time.Time{}
	if g.state == nil {
		k.dropMade(g) // the replica waits for another one, and can announce nothing
		return
	}
	if ref.Index <= g.state.Announced.Ref.Index {
		k.dropMade(g) // somebody else's was announced first
		return
	}
	k.announce(g)
}

// announce proposes what was made here until the log has it, or a newer one.
func (k *snapshotKeeper) announce(g *Group) {
	if k.made.Index == 0 || g.now.Sub(k.announcedAt) < announceRetry {
		return
	}
	k.announcedAt = g.now
	err := g.proposeRecord(grouplog.KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{Ref: grouplog.EncodeRef(k.made), Node: g.host.cfg.Node[:]})
	if err != nil && !errors.Is(err, raft.ErrProposalDropped) {
		g.log.Warn("snapshot not announced, will try again", "snapshot", k.made.Index, "error", err)
	}
}

func (k *snapshotKeeper) tick(g *Group) {
	k.announce(g)
	k.fetchWanted(g)
}

// onSnapshotOffer holds raft's snapshot message back until the file that it
// refers to is here and verified: raft must not believe in a state that this
// replica cannot show.
func (g *Group) onSnapshotOffer(m *raftpb.Message, from id.Node) {
	k := &g.snaps
	ref, holder, err := decodeOffer(m)
	if err != nil {
		g.host.warnPeer(g.log, from, "malformed snapshot offer", "from", m.GetFrom(), "error", err)
		return
	}
	if ref.Index <= g.state.Index {
		g.stepSnapshot(m) // nothing to install; raft answers with where it is
		return
	}
	if k.offered != nil {
		if *k.offeredRef == ref {
			k.offered = m
		}
		return
	}
	k.offered, k.offeredRef = m, &ref
	g.files.pin(ref)
	k.dropMade(g) // which is older
	k.makeRoom(g, ref.Size)
	g.host.fetchSnapshot(g, ref, holder, func(s *grouplog.State, err error) {
		defer g.files.unpin(ref)
		m := k.offered
		k.offered, k.offeredRef = nil, nil
		if m == nil || g.rn == nil || g.failure != nil {
			return
		}
		if err == nil && g.diskFull {
			// Raft would take it, and the append could not be made. The file
			// stays: the next offer finds it.
			err = g.lastError
		}
		if err == nil {
			err = checkOffer(m, s)
		}
		if err != nil {
			g.host.warnPeer(g.log, holder, "offered snapshot not taken", "snapshot", ref.Index, "error", err)
			k.noteFailure(g, ref, err)
			g.reportFailure(id.Replica(m.GetFrom()))
			return
		}
		k.offeredState, k.offeredRef = s, &ref
		g.stepSnapshot(m)
		g.drainReady()
		k.offeredState, k.offeredRef = nil, nil
	})
}

// checkOffer refuses an offer that names another membership than the file: raft
// takes the one, the applied state the other, and the replica would stop at the
// next change.
func checkOffer(m *raftpb.Message, s *grouplog.State) error {
	if conf := m.GetSnapshot().GetMetadata().GetConfState(); conf.Equivalent(s.Conf) != nil {
		return fmt.Errorf("%w: snapshot offered with the membership %v, its file says %v", errBadMessage, conf, s.Conf)
	}
	return nil
}

func (g *Group) stepSnapshot(m *raftpb.Message) {
	if err := g.rn.Step(m); err != nil {
		g.log.Debug("snapshot refused", "error", err)
	}
}

// decodeOffer reads which snapshot raft's message offers, and who has its file.
func decodeOffer(m *raftpb.Message) (SnapshotRef, id.Node, error) {
	var offer grouppb.SnapshotOffer
	if err := decode(m.GetSnapshot().GetData(), &offer); err != nil {
		return SnapshotRef{}, id.Node{}, err
	}
	ref, err := grouplog.DecodeRef(offer.Ref)
	if err != nil {
		return ref, id.Node{}, err
	}
	holder, err := id.NodeFromBytes(offer.Holder)
	if err != nil {
		return ref, holder, err
	}
	md := m.GetSnapshot().GetMetadata()
	if ref.Index != md.GetIndex() || ref.Term != md.GetTerm() {
		return ref, holder, fmt.Errorf("%w: snapshot %d/%d offered as %d/%d", errBadMessage, ref.Index, ref.Term, md.GetIndex(), md.GetTerm())
	}
	return ref, holder, nil
}

// installUpdate turns the snapshot that raft accepted into the frame that
// makes it so: snapshot, log restarting after it, hard state, all in one.
func (g *Group) installUpdate(a *pendingAppend, snap *raftpb.Snapshot) error {
	k := &g.snaps
	if k.offeredState == nil || k.offeredRef.Index != snap.GetMetadata().GetIndex() {
		return fmt.Errorf("%w: raft accepted snapshot %d, which was not fetched", ErrGroupFailed, snap.GetMetadata().GetIndex())
	}
	meta := g.record
	meta.Snapshot, meta.Previous = grouplog.EncodeRef(*k.offeredRef), nil
	data, err := encodeReplica(meta, g.genesis)
	if err != nil {
		return err
	}
	g.record = meta
	a.updates[0].Meta = data
	a.updates[0].Compact = &wal.Mark{Index: k.offeredRef.Index, Term: k.offeredRef.Term}
	a.install, a.ref = k.offeredState, *k.offeredRef
	k.adopting = a.ref // an older one that arrives meanwhile must not follow it
	g.files.pin(a.ref)
	g.hardDirty = true
	if len(a.updates[0].Entries) == 0 {
		g.lastIndex = k.offeredRef.Index
	}
	return nil
}

// installed runs when the frame of an offered snapshot is durable: the applied
// state jumps, and everyone who hangs on it follows.
func (g *Group) installed(a *pendingAppend) {
	g.state = a.install
	g.statusDirty = true
	g.snaps.held, g.snaps.previous, g.snaps.givenUp = a.ref, SnapshotRef{}, 0
	if g.snaps.wanted.Index <= a.ref.Index {
		g.snaps.setWanted(g, SnapshotRef{})
	}
	g.offerSnapshot(a.ref, a.install)
	g.log.Info("snapshot installed", "index", a.ref.Index, "commits", a.ref.Commits)
	g.files.setNamed(a.ref, SnapshotRef{})
	g.files.unpin(a.ref)
	g.host.retainSnapshots(g)
	g.reconcileAll()
	g.applied.Store(g.state.Index)
	for _, sub := range g.subs {
		sub.notify()
	}
}

// reportFailure tells the leader that a snapshot which it has offered was not taken: without it,
// raft on the other side waits for good.
func (g *Group) reportFailure(to id.Replica) {
	if node, known := g.nodeOf(to); known {
		g.tell(to, node, []byte{wireSnapshotReport})
	}
}

// writeSnapshot stores what a provider returned, with the state of the cursor
// that stands at the make. It runs on the consumer's goroutine, and waits now and
// then if it is to be paced.
func (h *Host) writeSnapshot(g *Group, s *grouplog.State, maker uint64, write func(io.Writer) error, paced bool) (SnapshotRef, error) {
	to := &pacedSnapshotWriter{h: h}
	if paced {
		to.waited = &g.files.paced
	}
	h.makes.begin(to, h.cfg.Clock.Now())
	defer h.makes.end(to)
	if g.files.letGo.Swap(false) {
		h.removeOldSnapshots(g) // the job for it may come too late
	}
	encoded, err := s.Encode()
	if err != nil {
		return SnapshotRef{}, err
	}
	var w *snapshot.Writer
	err = g.files.change(func() (err error) {
		w, err = h.snaps.Create(g.localID, snapshot.Head{
			Structure: g.key.Structure, Incarnation: g.key.Incarnation,
			Index: s.Index, Term: s.Term, Commits: s.Commits, Clock: s.Clock, Maker: maker, State: encoded,
		})
		return err
	})
	if err != nil {
		return SnapshotRef{}, err
	}
	defer w.Abort() // which does nothing after a commit; also if write panics, or ends its goroutine
	to.to = w
	err = write(to)
	if err = cmp.Or(to.err, err); err != nil { // the writer's own, whatever write made of it
		return SnapshotRef{}, err
	}
	return g.files.commit(w)
}

// tailStep is how exactly a tail is measured.
const tailStep = 1 << 20

// tail knows how many bytes lie between an entry and the apply cursor: a bound by number alone
// would keep a gigabyte of large entries. What was applied by an earlier process is not counted.
type tail struct {
	reach uint64     // how far back it is known: what is kept while a member catches up
	marks []tailMark // oldest first; the first is the last one beyond that
	bytes uint64     // applied so far
}

// tailMark says how many bytes had been applied at an index.
type tailMark struct{ index, bytes uint64 }

// add counts an entry that was applied.
func (t *tail) add(index uint64, size int) {
	t.bytes += uint64(size)
	if n := len(t.marks); n > 0 && t.bytes-t.marks[n-1].bytes < tailStep {
		return
	}
	t.marks = append(t.marks, tailMark{index, t.bytes})
	for len(t.marks) > 1 && t.bytes-t.marks[1].bytes >= t.reach {
		t.marks = t.marks[1:]
	}
}

// begin returns an index up to which everything lies further back than a limit, which is within
// reach; 0 if nothing is known to.
func (t *tail) begin(limit uint64) uint64 {
	for _, m := range slices.Backward(t.marks) {
		if t.bytes-m.bytes >= limit {
			return m.index
		}
	}
	return 0
}

// since returns how many bytes were applied behind an index, or a little more.
func (t *tail) since(index uint64) uint64 {
	for _, m := range slices.Backward(t.marks) {
		if m.index <= index {
			return t.bytes - m.bytes
		}
	}
	return t.bytes
}

// mayKeepLog reports whether the log behind an index may stay while a member catches up, or a new
// replica gets its snapshot: up to tail.reach, and only while there is room for the next snapshot, for
// which the last but one goes, and for what is written until then. That one lets go of the log, and without
// room for it nothing would.
func (g *Group) mayKeepLog(index uint64) bool {
	size := g.tail.reach / catchUpLog
	need := size/4 + min(size/2, 1<<30)
	if k := &g.snaps; k.adopting.Index > k.held.Index && g.host.snaps.Has(g.localID, k.previous) {
		need -= min(need, uint64(k.previous.Size)) // whose file goes when that one is held
	}
	return g.tail.since(index) <= g.tail.reach && g.host.snaps.HasRoom(need)
}

// neededByLoaders lowers a compaction index to what subscriptions need that are loading a snapshot,
// or catching up behind one. Otherwise a load that takes longer than the group takes to make its next
// snapshot would be followed by another load, forever. mayKeepLog bounds what is kept.
func (g *Group) neededByLoaders(index uint64) uint64 {
	for _, s := range g.subs {
		from := s.catchingUpFrom.Load()
		if needed := max(from, s.deliveredIndex.Load()); from > 0 && needed < index && g.mayKeepLog(needed) {
			index = needed
		}
	}
	return index
}

// compactTo says up to where the log may go once ref is held. Nil: nothing yet.
func (g *Group) compactTo(ref SnapshotRef) *wal.Mark {
	to := ref.Index - min(ref.Index, g.host.cfg.CompactionTail)
	to = max(to, min(ref.Index, g.tail.begin(g.host.cfg.CompactionBytes)))
	to = g.leader.neededFrom(g, g.state.NeededFrom(g.neededByLoaders(to), g.mayKeepLog))
	first, err := g.store.FirstIndex()
	if err != nil || to < first {
		return nil
	}
	term, err := g.store.Term(to)
	if err != nil {
		return nil
	}
	return &wal.Mark{Index: to, Term: term}
}
