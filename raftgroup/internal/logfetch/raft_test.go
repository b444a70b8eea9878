package logfetch

import (
	"fmt"
	"io"
	"log"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Raft's Storage promises at least one entry, and a replica returns none during a fetch. These tests pin what Raft
// does then, so that a release of the module which behaves differently fails here.

const (
	appendLimit = 1 << 10
	applyLimit  = 1 << 20
	storedTo    = 10 // the log of a raftRig, all of term 1
	follower    = 2
)

// missingStorage answers with nothing but err while it misses.
type missingStorage struct {
	*raft.MemoryStorage
	misses bool
	err    error
	limits []uint64 // of all reads
}

func (s *missingStorage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if s.limits = append(s.limits, maxSize); s.misses {
		return nil, s.err
	}
	return s.MemoryStorage.Entries(lo, hi, maxSize)
}

// raftRig is voter 1 of three, configured as a replica is. It has applied a snapshot at index 1, and has committed its log.
type raftRig struct {
	*raft.RawNode
	t       *testing.T
	store   *missingStorage
	applied uint64
}

func newRaftRig(t *testing.T) *raftRig {
	t.Helper()
	r := &raftRig{t: t, store: &missingStorage{MemoryStorage: raft.NewMemoryStorage()}, applied: 1}
	conf := &raftpb.ConfState{Voters: []uint64{1, follower, 3}}
	r.must(r.store.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(1)), Term: new(uint64(1)), ConfState: conf}}))
	r.must(r.store.Append(entries(2, storedTo+1, 1, 1)))
	r.must(r.store.SetHardState(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(storedTo))}))
	var err error
	r.RawNode, err = raft.NewRawNode(&raft.Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: r.store, Applied: 1, AsyncStorageWrites: true, CheckQuorum: true, PreVote: true,
		MaxSizePerMsg: appendLimit, MaxCommittedSizePerReady: applyLimit, MaxInflightMsgs: 8,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	r.must(err)
	return r
}

// newLeaderRig leads in term 2. Its first probes, at the end of the stored log, are unanswered.
func newLeaderRig(t *testing.T) *raftRig {
	t.Helper()
	r := newRaftRig(t)
	r.drain()
	r.must(r.Campaign())
	r.drain()
	r.hear(&raftpb.Message{Type: raftpb.MsgPreVoteResp.Enum()})
	r.hear(&raftpb.Message{Type: raftpb.MsgVoteResp.Enum()})
	if state := r.BasicStatus().RaftState; state != raft.StateLeader {
		t.Fatalf("it is a %v", state)
	}
	return r
}

func (r *raftRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// drain handles Readys up to an empty one, and describes the messages to the follower.
func (r *raftRig) drain() (sent []string) {
	for r.HasReady() {
		rd := r.Ready()
		if len(rd.Messages) == 0 && rd.SoftState == nil && len(rd.ReadStates) == 0 {
			break
		}
		for _, m := range rd.Messages {
			switch m.GetTo() {
			case raft.LocalAppendThread:
				r.must(r.store.Append(m.GetEntries()))
			case raft.LocalApplyThread:
				r.applied = m.GetEntries()[len(m.GetEntries())-1].GetIndex()
			}
			for _, out := range append([]*raftpb.Message{m}, m.GetResponses()...) {
				switch out.GetTo() {
				case 1:
					r.must(r.Step(out))
				case follower:
					sent = append(sent, fmt.Sprintf("%v %d+%d", out.GetType(), out.GetIndex(), len(out.GetEntries())))
				}
			}
		}
	}
	return sent
}

// hear steps a message of the follower, in term 2.
func (r *raftRig) hear(m *raftpb.Message) []string {
	m.From, m.To, m.Term = new(uint64(follower)), new(uint64(1)), new(uint64(2))
	r.must(r.Step(m))
	return r.drain()
}

// rejectProbe says that the follower's log ends at index 4.
func (r *raftRig) rejectProbe() []string {
	return r.hear(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Index: new(uint64(storedTo)), Reject: new(true), RejectHint: new(uint64(4))})
}

func (r *raftRig) prompt() []string {
	return r.hear(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum()})
}

func (r *raftRig) propose() []string {
	r.must(r.Propose([]byte{1}))
	return r.drain()
}

func (r *raftRig) expect(got []string, want ...string) {
	r.t.Helper()
	if !slices.Equal(got, want) {
		r.t.Fatalf("sent %q, want %q", got, want)
	}
}

func (r *raftRig) progress() tracker.Progress { return r.Status().Progress[follower] }

func panicOf(f func()) (text string) {
	defer func() { text = fmt.Sprint(recover()) }()
	f()
	return ""
}

func TestRaftRepeatsAnEmptyProbeAndPausesAfterAFullOne(t *testing.T) {
	t.Parallel()
	r := newLeaderRig(t)
	r.store.misses = true
	r.expect(r.rejectProbe(), "MsgApp 4+0")
	r.expect(r.propose(), "MsgApp 4+0")
	if pr := r.progress(); pr.State != tracker.StateProbe || pr.IsPaused() || pr.Next != 5 {
		t.Fatalf("the progress is %v", &pr)
	}
	r.store.misses = false
	r.expect(r.prompt(), "MsgApp 4+8")
	r.expect(r.propose())
}

func TestRaftStreamsOnWhereAnEmptyReadLeftOff(t *testing.T) {
	t.Parallel()
	r := newLeaderRig(t)
	r.store.misses = true
	r.rejectProbe()
	r.hear(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Index: new(uint64(4))})
	r.expect(r.propose(), "MsgApp 4+0") // and not the new entry, which it has in memory
	r.expect(r.prompt(), "MsgApp 4+0")
	if pr := r.progress(); pr.State != tracker.StateReplicate || pr.IsPaused() || pr.Next != 5 {
		t.Fatalf("the progress is %v", &pr)
	}
	r.store.misses = false
	r.expect(r.drain()) // Raft does not try again by itself
	r.expect(r.prompt(), "MsgApp 4+8")
}

func TestRaftTakesAPromptForASignOfLife(t *testing.T) {
	t.Parallel()
	r := newLeaderRig(t)
	before := r.progress().RecentActive
	if r.prompt(); before || !r.progress().RecentActive {
		t.Errorf("the follower was active: %v, and is: %v", before, r.progress().RecentActive)
	}
}

func TestRaftReadsAppendsAndCommittedEntriesWithTheirOwnLimits(t *testing.T) {
	t.Parallel()
	r := newLeaderRig(t)
	if want := []uint64{applyLimit}; !slices.Equal(r.store.limits, want) {
		t.Errorf("applying read with the limits %v, want %v", r.store.limits, want)
	}
	r.store.limits = nil
	r.rejectProbe()
	if want := []uint64{appendLimit}; !slices.Equal(r.store.limits, want) {
		t.Errorf("a probe read with the limits %v, want %v", r.store.limits, want)
	}
}

func TestRaftAnswersAndAppendsWhileCommittedEntriesAreMissing(t *testing.T) {
	t.Parallel()
	r := newRaftRig(t)
	r.store.misses = true
	r.expect(r.hear(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()}), "MsgHeartbeatResp 0+0")
	r.expect(r.hear(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), Index: new(uint64(storedTo)), LogTerm: new(uint64(1)), Commit: new(uint64(storedTo + 1)), Entries: entries(storedTo+1, storedTo+2, 2, 1),
	}), "MsgAppResp 11+0")
	if r.applied != 1 || !r.HasReady() {
		t.Fatalf("applied up to %d, and HasReady is %v", r.applied, r.HasReady())
	}
	r.store.misses = false
	if r.drain(); r.applied != storedTo+1 || r.HasReady() {
		t.Errorf("applied up to %d, and HasReady is %v", r.applied, r.HasReady())
	}
}

func TestRaftPanicsOverAnEmptyReadBeforeACampaign(t *testing.T) {
	t.Parallel()
	for name, campaign := range map[string]func(*raftRig){
		"a call": func(r *raftRig) { r.must(r.Campaign()) },
		"a timeout": func(r *raftRig) {
			for range 20 {
				r.Tick()
			}
		},
		"a transfer": func(r *raftRig) { r.hear(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}) },
	} {
		r := newRaftRig(t)
		r.store.misses = true
		if text := panicOf(func() { campaign(r) }); !strings.Contains(text, "got 0 entries") {
			t.Errorf("%s: the panic is %q", name, text)
		}
	}
}

// Neither of Raft's own errors can stand for a miss.
func TestRaftPanicsOrSendsASnapshotAfterAnError(t *testing.T) {
	t.Parallel()
	r := newLeaderRig(t)
	r.store.misses, r.store.err = true, raft.ErrCompacted
	r.expect(r.rejectProbe(), "MsgSnap 0+0")

	r = newLeaderRig(t)
	r.store.misses, r.store.err = true, raft.ErrUnavailable
	if text := panicOf(func() { r.rejectProbe() }); !strings.Contains(text, "unavailable") {
		t.Errorf("the panic is %q", text)
	}
}
