package replica

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Raft's Storage promises at least one entry, and a replica returns none during a fetch. The program's module may select
// a Raft that depends on that promise. A version number would not tell, since a module can be replaced.
// So CheckRaft plays each case in memory, and compares what Raft does with what a replica expects.

const (
	trialAppendLimit = 1 << 10
	trialApplyLimit  = 1 << 20
	trialLastIndex   = 10 // the log of a trial, all of term 1
	trialFollower    = 2
	// maxMisses and maxReadys end a trial in which Raft keeps asking.
	maxMisses, maxReadys = 100, 100
)

// raftMaker is the type of raft.NewRawNode.
type raftMaker func(*raft.Config) (*raft.RawNode, error)

// raftBehaviours are what a replica relies on.
var raftBehaviours = []struct {
	name string
	play func(*raftTrial)
}{
	{"an empty probe is repeated, and a full one pauses", (*raftTrial).probe},
	{"streaming goes on where an empty read left off", (*raftTrial).stream},
	{"reads for appends and for applying have their own limits", (*raftTrial).compareLimits},
	{"a follower answers while its committed entries are missing", (*raftTrial).follow},
}

// CheckRaft returns an error unless the Raft in this program tolerates reads that return no entries. It tests that once.
// After an error, every read gives Raft entries.
var CheckRaft = sync.OnceValue(func() error { return checkRaft(raft.NewRawNode) })

func checkRaft(newRaft raftMaker) error {
	for _, b := range raftBehaviours {
		if err := runTrial(newRaft, b.play); err != nil {
			return fmt.Errorf("expected that %s: %w", b.name, err)
		}
	}
	return nil
}

// missingStorage returns no entries while it misses.
type missingStorage struct {
	*raft.MemoryStorage
	misses bool
	limits []uint64 // of all reads
}

// Entries implements raft.Storage.
func (s *missingStorage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if s.limits = append(s.limits, maxSize); s.misses && len(s.limits) <= maxMisses {
		return nil, nil
	}
	return s.MemoryStorage.Entries(lo, hi, maxSize)
}

// raftTrial is voter 1 of three, configured as a replica is. It has applied a snapshot at index 1, and has committed its log.
type raftTrial struct {
	*raft.RawNode
	store   *missingStorage
	applied uint64
	err     error // the first surprise
}

func runTrial(newRaft raftMaker, play func(*raftTrial)) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("raft has panicked: %v", cause)
		}
	}()
	r := &raftTrial{store: &missingStorage{MemoryStorage: raft.NewMemoryStorage()}, applied: 1}
	conf := &raftpb.ConfState{Voters: []uint64{1, trialFollower, 3}}
	r.note(r.store.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(1)), Term: new(uint64(1)), ConfState: conf}}))
	for index := uint64(2); index <= trialLastIndex; index++ {
		r.note(r.store.Append([]*raftpb.Entry{{Index: new(index), Term: new(uint64(1))}}))
	}
	r.note(r.store.SetHardState(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(trialLastIndex))}))
	r.RawNode, err = newRaft(&raft.Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: r.store, Applied: 1, AsyncStorageWrites: true, CheckQuorum: true, PreVote: true,
		MaxSizePerMsg: trialAppendLimit, MaxCommittedSizePerReady: trialApplyLimit, MaxInflightMsgs: 8, Logger: raftLogger{slog.New(slog.DiscardHandler)},
	})
	if err != nil {
		return err
	}
	play(r)
	return r.err
}

func (r *raftTrial) probe() {
	r.lead()
	r.store.misses = true
	r.expect(r.rejectProbe(), "MsgApp 4+0")
	r.expect(r.propose(), "MsgApp 4+0")
	r.expectWaiting(tracker.StateProbe)
	r.store.misses = false
	r.expect(r.prompt(), "MsgApp 4+8")
	r.expect(r.propose())
}

func (r *raftTrial) stream() {
	r.lead()
	r.store.misses = true
	r.rejectProbe()
	r.hear(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Index: new(uint64(4))})
	r.expect(r.propose(), "MsgApp 4+0") // and not the new entry, which it has in memory
	r.expect(r.prompt(), "MsgApp 4+0")
	r.expectWaiting(tracker.StateReplicate)
	r.store.misses = false
	r.expect(r.drain()) // Raft does not try again by itself
	r.expect(r.prompt(), "MsgApp 4+8")
}

func (r *raftTrial) compareLimits() {
	r.lead()
	r.rejectProbe()
	if want := []uint64{trialApplyLimit, trialAppendLimit}; !slices.Equal(r.store.limits, want) {
		r.note(fmt.Errorf("raft has read with the limits %v, want %v", r.store.limits, want))
	}
}

func (r *raftTrial) follow() {
	r.store.misses = true
	r.expect(r.hear(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()}), "MsgHeartbeatResp 0+0")
	r.expect(r.hear(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), Index: new(uint64(trialLastIndex)), LogTerm: new(uint64(1)), Commit: new(uint64(trialLastIndex + 1)),
		Entries: []*raftpb.Entry{{Index: new(uint64(trialLastIndex + 1)), Term: new(uint64(2))}},
	}), "MsgAppResp 11+0")
	r.expectApplied(1, true)
	r.store.misses = false
	r.drain()
	r.expectApplied(trialLastIndex+1, false)
}

// lead wins term 2. The first probes, at the end of the stored log, stay unanswered.
func (r *raftTrial) lead() {
	r.drain()
	r.note(r.Campaign())
	r.drain()
	r.hear(&raftpb.Message{Type: raftpb.MsgPreVoteResp.Enum()})
	r.hear(&raftpb.Message{Type: raftpb.MsgVoteResp.Enum()})
}

// drain handles Readys up to an empty one, and describes the messages to the follower.
func (r *raftTrial) drain() (sent []string) {
	for range maxReadys {
		rd := r.Ready()
		if len(rd.Messages) == 0 && rd.SoftState == nil {
			return sent
		}
		for _, m := range rd.Messages {
			switch m.GetTo() {
			case raft.LocalAppendThread:
				r.note(r.store.Append(m.GetEntries()))
			case raft.LocalApplyThread:
				r.applied = m.GetEntries()[len(m.GetEntries())-1].GetIndex()
			}
			for _, out := range append([]*raftpb.Message{m}, m.GetResponses()...) {
				switch out.GetTo() {
				case 1:
					r.note(r.Step(out))
				case trialFollower:
					sent = append(sent, fmt.Sprintf("%v %d+%d", out.GetType(), out.GetIndex(), len(out.GetEntries())))
				}
			}
		}
	}
	r.note(errors.New("raft does not stop sending"))
	return sent
}

// hear steps a message of the follower, in term 2.
func (r *raftTrial) hear(m *raftpb.Message) []string {
	m.From, m.To, m.Term = new(uint64(trialFollower)), new(uint64(1)), new(uint64(2))
	r.note(r.Step(m))
	return r.drain()
}

// rejectProbe says that the follower's log ends at index 4.
func (r *raftTrial) rejectProbe() []string {
	return r.hear(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Index: new(uint64(trialLastIndex)), Reject: new(true), RejectHint: new(uint64(4))})
}

func (r *raftTrial) prompt() []string {
	return r.hear(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum()})
}

func (r *raftTrial) propose() []string {
	r.note(r.Propose([]byte{1}))
	return r.drain()
}

func (r *raftTrial) note(err error) { r.err = cmp.Or(r.err, err) }

func (r *raftTrial) expect(got []string, want ...string) {
	if !slices.Equal(got, want) {
		r.note(fmt.Errorf("raft has sent %q, want %q", got, want))
	}
}

// expectWaiting expects that the follower's next append begins after index 4, and may be sent at once.
func (r *raftTrial) expectWaiting(state tracker.StateType) {
	if pr := r.Status().Progress[trialFollower]; pr.State != state || pr.IsPaused() || pr.Next != 5 {
		r.note(fmt.Errorf("the follower's progress is %v", &pr))
	}
}

func (r *raftTrial) expectApplied(index uint64, hasReady bool) {
	if r.applied != index || r.HasReady() != hasReady {
		r.note(fmt.Errorf("raft has applied up to %d, and HasReady is %v", r.applied, r.HasReady()))
	}
}
