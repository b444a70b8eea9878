package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// countedLog counts the bytes that are read.
type countedLog struct {
	*wal.Log
	read int
}

func (l *countedLog) Entries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	return l.count(l.Log.Entries(group, lo, hi, maxBytes))
}

func (l *countedLog) CachedEntries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	return l.count(l.Log.CachedEntries(group, lo, hi, maxBytes))
}

func (l *countedLog) count(entries []*raftpb.Entry, err error) ([]*raftpb.Entry, error) {
	for _, e := range entries {
		l.read += len(e.GetData())
	}
	return entries, err
}

// setClock shows the time that a test sets.
type setClock struct{ t time.Time }

func (c *setClock) Now() time.Time { return c.t }

// leave writes what an earlier process has left of a group: so many committed entries.
func (l *countedLog) leave(t *testing.T, structure byte, voters, entries int) {
	t.Helper()
	local, err := l.NewGroup()
	if err != nil {
		t.Fatal(err)
	}
	genesis := api.Genesis{Group: id.Group{Structure: id.Structure{structure}, Incarnation: id.Incarnation{Birth: 2}}, Members: make(map[id.Replica]id.Node)}
	for n := range voters {
		genesis.Members[id.Replica(n+1)] = fixture.NodeN(n + 1)
	}
	u := wal.Update{Group: local, HardState: &raftpb.HardState{Term: fixture.U64(1), Vote: fixture.U64(0), Commit: fixture.U64(uint64(entries))}}
	u.Meta = wire.EncodeReplica(grouppb.Replica{Version: wire.FirstVersion, Replica: 1, Phase: grouppb.Replica_STARTED}, genesis)
	data := grouplog.EncodeBatch(nil, 1, 1, 0, []grouplog.Item{{Payload: make([]byte, maxBatchBytes)}})
	for i := range entries {
		u.Entries = append(u.Entries, &raftpb.Entry{Index: fixture.U64(uint64(i + 1)), Term: fixture.U64(1), Type: raftpb.EntryNormal.Enum(), Data: data})
	}
	l.Submit([]wal.Update{u}, func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	})
	if _, err := l.Flush(); err != nil {
		t.Fatal(err)
	}
}

// fromLeader has a replica hear from its leader.
func fromLeader(t *testing.T, h StageHost, to *Replica, what raftpb.MessageType) {
	t.Helper()
	hears(t, h, to, &raftpb.Message{Type: what.Enum()})
}

// hears is fromLeader for a message that says more.
func hears(t *testing.T, h StageHost, to *Replica, m *raftpb.Message) {
	t.Helper()
	m.From, m.To, m.Term = fixture.U64(2), fixture.U64(1), fixture.U64(1)
	payload, parts, err := raftcodec.Encode(wire.KindRaft, m)
	if err != nil {
		t.Fatal(err)
	}
	h.HandleMessage(fixture.NodeN(2), api.Message{Group: to.key, From: 2, To: 1, Payload: payload, Parts: parts})
}

// fetchingHost runs its tasks, which are fetches, after each step.
type fetchingHost struct {
	StageHost
	api.Tasks
	fetches []func()
}

func (h *fetchingHost) Go(f func()) { h.fetches = append(h.fetches, f) }

func (h *fetchingHost) Step() bool {
	stepped := h.StageHost.Step()
	for ; len(h.fetches) > 0; h.fetches = h.fetches[1:] {
		h.fetches[0]()
	}
	return stepped
}

// comeBack makes a host as after a restart: of two groups, the first has so many voters, and entries
// to apply.
func comeBack(t *testing.T, voters, entries int, now api.Clock) (StageHost, *countedLog) {
	t.Helper()
	store, err := wal.Open(wal.Options{FS: memfs.New(), Dir: "wal"})
	if err != nil {
		t.Fatal(err)
	}
	log := &countedLog{Log: store}
	log.leave(t, 1, voters, entries)
	log.leave(t, 2, 1, 0)
	return hostOn(t, log, now), log
}

func hostOn(t *testing.T, log *countedLog, now api.Clock) StageHost {
	t.Helper()
	snaps, err := snapshot.OpenStore(snapshot.Options{FS: memfs.New(), Dir: "snapshots"})
	if err != nil {
		t.Fatal(err)
	}
	h := &fetchingHost{Tasks: api.GoTasks{}}
	h.StageHost, err = NewStageHost(hostenv.Config{Node: fixture.NodeN(1), Incarnation: 2, Log: log, Snapshots: snaps, Network: fixture.Alone{}, Directory: fixture.Alone{}, Clock: now, Tasks: h, ElectionTicks: 3})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestReplayDoesNotReadLargeBatchesAgain(t *testing.T) {
	t.Parallel()
	const entries = 20
	for name, c := range map[string]struct {
		cacheBytes int64
		maxRead    int // entries
	}{"all have outlines": {0, 0}, "half of the outlines fit": {1100, entries / 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opts := wal.Options{FS: memfs.New(), Dir: "wal", Outline: grouplog.Outline, CacheBytes: c.cacheBytes}
			open := func() *countedLog {
				store, err := wal.Open(opts)
				if err != nil {
					t.Fatal(err)
				}
				return &countedLog{Log: store}
			}
			log := open()
			log.leave(t, 1, 3, entries)
			if err := log.Close(); err != nil {
				t.Fatal(err)
			}
			log = open()
			defer func() { _ = log.Close() }()
			h := hostOn(t, log, fixture.FixedClock{})
			for h.Step() {
			}
			g, _ := h.Replica(id.Structure{1})
			if g.state.Index != entries || g.tail.Bytes() < entries*maxBatchBytes || g.store.replay != nil {
				t.Errorf("applied %d entries of %d bytes, and kept %v", g.state.Index, g.tail.Bytes(), g.store.replay)
			}
			if read := log.read / maxBatchBytes; read > c.maxRead {
				t.Errorf("%d entries were read, want at most %d", read, c.maxRead)
			}
		})
	}
}

// TestOthersGoOnWhileOneCatchesUp: a node comes back, and one of its groups has a large log
// to apply. That was one step, in which a worker had no time for anybody else. Nor may
// raft read all of it for an election, also if its leader hands over the lead, or is lost.
func TestOthersGoOnWhileOneCatchesUp(t *testing.T) {
	t.Parallel()
	const entries = 120 // 22 MiB
	for _, c := range []struct {
		voters int
		hears  raftpb.MessageType // of its leader
		last   int                // step
	}{{1, 0, -1}, {3, raftpb.MsgTimeoutNow, 1000}, {3, raftpb.MsgHeartbeat, 0}} {
		voters := c.voters
		now := &setClock{time.Unix(0, 0)}
		h, log := comeBack(t, voters, entries, now)
		large, _ := h.Replica(id.Structure{1})
		small, _ := h.Replica(id.Structure{2})
		others := false // have committed something meanwhile
		for i := 0; large.state.Index < entries || large.role == raft.StateFollower; i++ {
			if i == 1000 {
				t.Fatalf("%d voters: applied %d of %d entries, %v", voters, large.state.Index, entries, large.role)
			}
			now.t = now.t.Add(2 * large.host.TickInterval)
			h.Tick()
			h.Tick()
			if i <= c.last {
				fromLeader(t, h, large, c.hears)
			}
			if h.Step(); log.read > 6*maxCommittedBytes {
				t.Fatalf("%d voters: %d bytes are read in one step", voters, log.read)
			}
			if _, err := log.Flush(); err != nil {
				t.Fatal(err)
			}
			log.read = 0
			others = others || small.state.Index > 0 && large.state.Index < entries
		}
		if !others {
			t.Errorf("%d voters: the other group had to wait", voters)
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestTakesTheLeadWithLittleToApply: where much is written, some of it is always left for the next
// step. A replica that declined the lead for that would stop all changes for an election time-out.
func TestTakesTheLeadWithLittleToApply(t *testing.T) {
	t.Parallel()
	h, log := comeBack(t, 3, 24, fixture.FixedClock{}) // 4.5 MiB
	defer log.Close()
	g, _ := h.Replica(id.Structure{1})
	for !g.catchingUp || g.state.Index == 0 {
		if !h.Step() {
			t.Fatal("nothing is left for the next step")
		}
	}
	fromLeader(t, h, g, raftpb.MsgTimeoutNow)
	for h.Step() {
	}
	if g.role != raft.StateCandidate {
		t.Errorf("it is a %v", g.role)
	}
}

// TestTakesTheLeadBehindAChangeOfMembers: the word that the change is committed, and the one to take the lead,
// come in one step. Raft does not campaign before the change is applied.
func TestTakesTheLeadBehindAChangeOfMembers(t *testing.T) {
	t.Parallel()
	h, log := comeBack(t, 4, 1, fixture.FixedClock{})
	defer log.Close()
	g, _ := h.Replica(id.Structure{1})
	work := func() {
		for more := true; more; more = h.Step() {
			if _, err := log.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	kind, change, err := raftpb.MarshalConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: fixture.U64(4)}}})
	if err != nil {
		t.Fatal(err)
	}
	work()
	hears(t, h, g, &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), Index: fixture.U64(1), LogTerm: fixture.U64(1), Commit: fixture.U64(1),
		Entries: []*raftpb.Entry{{Index: fixture.U64(2), Term: fixture.U64(1), Type: kind.Enum(), Data: change}},
	})
	work()
	hears(t, h, g, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Commit: fixture.U64(2)})
	fromLeader(t, h, g, raftpb.MsgTimeoutNow)
	work()
	if g.role != raft.StateCandidate || len(g.state.Members) != 3 {
		t.Errorf("it is a %v, of %d members", g.role, len(g.state.Members))
	}
}
