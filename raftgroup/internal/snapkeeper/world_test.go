package snapkeeper

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/snapshot"
)

const (
	mib       = 1 << 20
	entrySize = 4 * mib
	stateSize = 100 * mib
)

// world is a group of keepers that share one log. It plays the parts of Raft, the disks and the network, one second at a time.
type world struct {
	t      *testing.T
	rng    *rand.Rand
	now    time.Time
	log    []entry // by index
	nodes  []*node
	leader *node

	size     int64 // of the state
	isWALLow bool  // on all nodes
	isShort  bool  // a member's disk is full
	isStored bool  // no subscriber runs, so nothing is written and no snapshot is made
	requests Requests
	batch    []byte
	optional int // announcements of optional snapshots
}

// entry is an applied entry, with the state after it.
type entry struct {
	state   *grouplog.State
	outcome grouplog.Outcome
}

// node is a voter with a subscriber.
type node struct {
	*world
	replica id.Replica
	id      id.Node
	site    string
	up      bool

	// On its disk.
	files       map[snapshot.Ref]bool
	named       [2]snapshot.Ref
	first, last uint64 // of its log

	// In its memory.
	keeper    Keeper
	pins      map[snapshot.Ref]int
	applied   uint64
	replayTo  uint64
	isWaiting bool // for the file of its snapshot
	jobs      []job
}

// job is the result of an action, which arrives later.
type job struct {
	at  time.Time
	run func()
}

// newWorld has a voter in each of the sites that a letter names.
func newWorld(t *testing.T, rng *rand.Rand, sites string) *world {
	w := &world{t: t, rng: rng, now: fixture.T0, size: stateSize}
	members := make(map[id.Replica]id.Node)
	for i, site := range sites {
		n := &node{world: w, replica: id.Replica(i + 1), id: fixture.NodeN(i + 1), site: string(site)}
		w.nodes, members[n.replica] = append(w.nodes, n), n.id
	}
	w.log, w.leader = []entry{{state: grouplog.NewState(id.Group{}, members, grouplog.Options{})}}, w.nodes[0]
	for _, n := range w.nodes {
		n.wipe()
		w.commit(grouplog.EncodeRecord(grouplog.KindSessionOpen, &grouppb.SessionOpen{Nonce: fixture.NonceOf(byte(n.replica)), Node: n.id[:]}))
	}
	return w
}

func (w *world) end() *grouplog.State { return w.log[len(w.log)-1].state }

func (w *world) commit(data []byte) {
	state := fixture.CutState(w.t, w.end())
	outcome, err := state.Apply(fixture.Normal(state.Index+1, 1, data))
	if err != nil {
		w.t.Fatal(err)
	}
	outcome.Batch = grouplog.Batch{} // it aliases data
	w.log = append(w.log, entry{state, outcome})
	if outcome.Optional != nil {
		w.optional++
	}
}

// write commits one large change. It encodes the change once, and later only replaces the header that has its number.
func (w *world) write() {
	if w.batch == nil {
		w.batch = grouplog.EncodeBatch(nil, 1, 1, 0, []grouplog.Item{{Payload: make([]byte, entrySize)}})
	}
	const lengthField = 4
	header := grouplog.EncodeBatch(nil, 1, w.end().Commits+1, 0, []grouplog.Item{{}})
	copy(w.batch, header[:len(header)-lengthField])
	w.commit(w.batch)
}

// LiveNode implements Gossip.
func (w *world) LiveNode(of id.Node) (api.Node, bool) {
	n := w.node(of)
	return api.Node{ID: n.id, DataCenter: n.site}, n.up
}

func (w *world) node(of id.Node) *node {
	return w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == of })]
}

func (w *world) HasRoom(uint64) bool      { return true }
func (w *world) Fits(int64) bool          { return true }
func (w *world) SpaceForLog(int64) uint64 { return 0 }
func (w *world) FitsWAL(int64) bool       { return !w.isWALLow }
func (w *world) MayKeepLog(uint64) bool   { return true }

// tick lets a second pass.
func (w *world) tick() {
	w.now = w.now.Add(time.Second)
	for _, n := range w.nodes {
		if n.up {
			n.tick()
		}
	}
	if isCurrent := !w.leader.isWaiting && w.leader.applied == w.end().Index; isCurrent && !w.isStored {
		w.requestSnapshot()
	}
}

// requestSnapshot is the leader's duty.
func (w *world) requestSnapshot() {
	st, keeper, patience := w.end(), &w.leader.keeper, Patience{Timeout: 30 * time.Second, Retry: 2 * time.Second}
	var turn Turn
	if st.Request != nil {
		if w.requests.Follow(st, w.now); !w.requests.IsOverdue(st, w.now, patience) {
			return
		}
		turn = Turn{Attempt: st.Request.Attempt + 1, Before: st.Request.Session}
	} else if !w.requests.IsNeeded(st, keeper) {
		return
	}
	if producer, ok := w.leader.choose(turn); ok && w.requests.MaySend(st, st.Index, w.now, patience) {
		w.leader.carryOut(w.requests.Send(keeper, producer, turn, st.Index-1, w.now))
	}
}

func (n *node) choose(turn Turn) (uint64, bool) {
	c := Candidates{Lag: func(uint64) (uint64, bool) { return 0, true }, IsUnwell: noneUnwell}
	for _, other := range n.nodes {
		if live, up := n.LiveNode(other.id); up {
			c.Nodes = append(c.Nodes, live)
		}
	}
	return ChooseProducer(n.log[n.applied].state, n.id, c, turn)
}

func (n *node) facts() Facts {
	f := Facts{Now: n.now, Self: n.replica, Node: n.id, Running: !n.isWaiting, HasLeader: true, Shortage: n.isShort, Gossip: n.world, Disk: n.world}
	if !n.isWaiting {
		f.State = n.log[n.applied].state
	}
	return f
}

// wipe gives the node an empty disk.
func (n *node) wipe() {
	n.files, n.named, n.first, n.last = make(map[snapshot.Ref]bool), [2]snapshot.Ref{}, 1, 0
	n.start()
}

// start begins with what is on the disk.
func (n *node) start() {
	held := n.named[0]
	n.up, n.keeper, n.pins, n.jobs = true, Keeper{}, make(map[snapshot.Ref]int), nil
	n.applied, n.replayTo, n.isWaiting = held.Index, n.last, held.Index != 0 && !n.files[held]
	if !n.isWaiting {
		n.keeper.Load(held, n.named[1])
	}
}

func (n *node) later(run func()) {
	n.jobs = append(n.jobs, job{n.now.Add(time.Duration(1+n.rng.IntN(4)) * time.Second), run})
}

func (n *node) tick() {
	for {
		i := slices.IndexFunc(n.jobs, func(j job) bool { return !j.at.After(n.now) })
		if i < 0 {
			break
		}
		run := n.jobs[i].run
		n.jobs = slices.Delete(n.jobs, i, i+1)
		run()
	}
	if n.isWaiting {
		if n.keeper.MayFetch(n.now) {
			n.carryOut(n.keeper.FetchToStart(n.named[0]))
		}
		return
	}
	n.catchUp()
	if held := n.keeper.Held(); held.Index != 0 && !n.files[held] {
		n.carryOut(n.keeper.Missing(n.facts(), held))
	}
	if n.isShort {
		n.carryOut(n.keeper.TakeNewest(n.facts()))
	}
	if n.isWALLow {
		n.carryOut(n.keeper.ShortenLog(n.facts()))
	}
	if n.keeper.IsReviewDue(n.now) {
		n.carryOut(n.keeper.Review(n.facts(), Review{}))
	}
	n.carryOut(n.keeper.Tick(n.facts()))
	if n.keeper.MayNeedSpare() {
		n.carryOut(n.keeper.CheckSpare(n.facts(), n.first))
	}
}

// catchUp applies the log, or is offered the leader's snapshot if the leader no longer has the next entry.
func (n *node) catchUp() {
	if _, isAdopting := n.keeper.Adopting(); n == n.leader || n.leader.first <= n.last+1 {
		n.last = n.end().Index
	} else if held := n.leader.keeper.Held(); held.Index > n.last && !isAdopting {
		n.carryOut(n.keeper.Offered(n.facts(), held, n.leader.id))
	}
	for n.applied < n.last {
		n.applied++
		switch o := &n.log[n.applied].outcome; {
		case o.Kind == grouplog.KindSnapshotRequest:
			n.carryOut(n.keeper.Requested(n.facts(), o, o.Index > n.replayTo))
			if o.Session == uint64(n.replica) && o.Index > n.replayTo {
				n.later(func() { n.produce(o.Index) })
			}
		case o.Kind == grouplog.KindSnapshotAnnounce && o.OK:
			n.carryOut(n.keeper.Announced(n.facts(), o))
			if n == n.leader {
				n.requests.Announced(n.facts().State, n.now, time.Minute)
			}
		}
	}
}

func (n *node) produce(index uint64) {
	if n.isStored {
		return
	}
	ref := snapshot.Ref{Index: index, Term: 1, Commits: n.log[index].state.Commits, Maker: uint64(n.replica), Size: n.size}
	n.files[ref] = true
	n.pins[ref]++
	n.carryOut(n.keeper.Made(n.facts(), Product{Ref: ref}))
}

func (n *node) carryOut(actions []Action) {
	for _, action := range actions {
		switch a := action.(type) {
		case Signal:
			n.followSignal(a)
		case Pin:
			n.pins[a.Ref]++
		case Unpin:
			if n.pins[a.Ref]--; n.pins[a.Ref] < 0 {
				n.t.Fatalf("node %d unpins %s too often", n.replica, a.Ref)
			}
		case Name:
			n.named = [2]snapshot.Ref{a.Held, a.Previous}
		case Fetch:
			n.later(func() { n.fetched(a, n.fetch(a.Ref)) })
		case Search:
			n.later(func() { n.search(a.Lost) })
		case EnsureSpare:
			n.later(func() { n.ensureSpare(a) })
		case Adopt:
			n.compact(a.Ref.Index)
			n.carryOut(n.keeper.Adopted(a.Ref))
		case Announce:
			n.commit(grouplog.EncodeRecord(grouplog.KindSnapshotAnnounce, a.Record))
		case Request:
			n.commit(grouplog.EncodeRecord(grouplog.KindSnapshotRequest, a.Record))
		}
	}
}

func (n *node) followSignal(signal Signal) {
	switch signal {
	case FreeSpace, RemoveOld:
		if signal == FreeSpace {
			n.named[1] = snapshot.Ref{}
		}
		maps.DeleteFunc(n.files, func(ref snapshot.Ref, _ bool) bool { return n.pins[ref] == 0 && !slices.Contains(n.named[:], ref) })
	case TrimLog:
		n.compact(n.keeper.Held().Index)
	case AskVotersToFetch:
		newest := n.facts().State.Announced.Ref
		for _, other := range n.others() {
			n.later(func() { other.prefetch(newest) })
		}
	case WantSnapshot:
		if n == n.leader {
			n.requests.Want()
		}
	case RequestShared:
		if producer, ok := n.choose(Turn{}); ok && !n.isStored {
			n.carryOut([]Action{Request{&grouppb.SnapshotRequest{Session: producer, Required: true}}})
		}
	case ShowStatus, WakeLeader, WatchSpace, WatchWAL:
	}
}

func (n *node) compact(index uint64) {
	index, actions := n.keeper.KeepLog(n.facts(), index)
	n.first = max(n.first, index+1)
	n.carryOut(actions)
}

func (n *node) others() []*node {
	return slices.DeleteFunc(slices.Clone(n.nodes), func(other *node) bool { return other == n || !other.up })
}

func (n *node) fetch(ref snapshot.Ref) error {
	if !n.files[ref] && !slices.ContainsFunc(n.others(), func(other *node) bool { return other.files[ref] }) {
		return snapfiles.ErrNothingCame
	}
	n.files[ref] = true
	return nil
}

func (n *node) fetched(f Fetch, err error) {
	switch f.Purpose {
	case ForLog:
		n.carryOut(n.keeper.Fetched(n.facts(), f.Ref, n.log[f.Ref.Index].state, err))
	case ForStart:
		if n.carryOut(n.keeper.StartFetched(n.now, f.Ref, err)); err == nil {
			n.start()
		}
	case ForOffer:
		defer n.carryOut(n.keeper.OfferFetched())
		if err != nil {
			n.carryOut(n.keeper.OfferFailed(f.Ref, err))
		} else if f.Ref.Index > n.last {
			n.carryOut(n.keeper.Installing(f.Ref))
			n.applied, n.first, n.last = f.Ref.Index, f.Ref.Index+1, f.Ref.Index
			n.carryOut(n.keeper.Installed(f.Ref))
		}
	}
}

// search restarts the node from the newest snapshot of the others, if its log continues from that.
func (n *node) search(lost snapshot.Ref) {
	var newest snapshot.Ref
	for _, other := range n.others() {
		if held := other.keeper.Held(); held.Index > newest.Index {
			newest = held
		}
	}
	fallsBack, startsAhead := newest.Index < lost.Index && n.first <= newest.Index+1, newest.Index > lost.Index && n.isWaiting
	if (fallsBack || startsAhead) && (newest.Index == 0 || n.fetch(newest) == nil) {
		if n.named = [2]snapshot.Ref{newest}; startsAhead {
			n.first, n.last = newest.Index+1, max(n.last, newest.Index)
		}
		n.start()
		return
	}
	if n.isWaiting && newest.Index < lost.Index && len(n.others()) == len(n.nodes)-1 {
		n.wipe() // the group replaces a replica that cannot start
		return
	}
	n.keeper.SearchEnded(n.now)
}

func (n *node) ensureSpare(spare EnsureSpare) {
	holds := func(of id.Node) bool { return n.node(of).up && n.node(of).keeper.Held().Index >= spare.From }
	if !slices.ContainsFunc(spare.Nodes, holds) && !slices.ContainsFunc(spare.Nodes, func(of id.Node) bool { return n.node(of).prefetch(spare.Held) }) {
		n.keeper.SpareMissing(n.now)
	}
}

func (n *node) prefetch(ref snapshot.Ref) (isFetching bool) {
	if !n.up || n.isWaiting || n.keeper.HasFailed(ref) {
		return false
	}
	n.carryOut(n.keeper.Prefetch(n.facts(), ref))
	return n.pins[ref] > 0
}
