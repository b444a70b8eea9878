package replica

import (
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

func TestLinkedRaftPassesTheSelfTest(t *testing.T) {
	t.Parallel()
	if err := CheckRaft(); err != nil {
		t.Error(err)
	}
}

// otherReads stands between Raft and its storage, to play a version that reads differently.
type otherReads struct {
	raft.Storage
	read func(s raft.Storage, lo, hi, maxSize uint64) ([]*raftpb.Entry, error)
}

func (o otherReads) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	return o.read(o.Storage, lo, hi, maxSize)
}

func TestSelfTestRejectsAnotherRaft(t *testing.T) {
	t.Parallel()
	failing := func(limit uint64, cause error) func(raft.Storage, uint64, uint64, uint64) ([]*raftpb.Entry, error) {
		return func(s raft.Storage, lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
			entries, err := s.Entries(lo, hi, maxSize)
			if len(entries) == 0 && maxSize == limit {
				return nil, cause
			}
			return entries, err
		}
	}
	for name, c := range map[string]struct {
		otherReads
		want string
	}{
		"it sends a snapshot":       {otherReads{read: failing(trialAppendLimit, raft.ErrCompacted)}, "MsgSnap"},
		"it panics over an append":  {otherReads{read: failing(trialAppendLimit, raft.ErrUnavailable)}, "panicked"},
		"it panics before applying": {otherReads{read: failing(trialApplyLimit, raft.ErrUnavailable)}, "committed entries are missing: raft has panicked"},
		"it asks until it has entries": {otherReads{read: func(s raft.Storage, lo, hi, maxSize uint64) (entries []*raftpb.Entry, err error) {
			for len(entries) == 0 && err == nil {
				entries, err = s.Entries(lo, hi, maxSize)
			}
			return entries, err
		}}, "MsgApp 4+7"},
		"it has other limits": {otherReads{read: func(s raft.Storage, lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
			return s.Entries(lo, hi, maxSize-1)
		}}, "limits"},
	} {
		err := checkRaft(func(cfg *raft.Config) (*raft.RawNode, error) {
			cfg.Storage = otherReads{cfg.Storage, c.read}
			return raft.NewRawNode(cfg)
		})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: the self-test says %v, want %q", name, err, c.want)
		}
	}
}

func TestRaftTakesAPromptForASignOfLife(t *testing.T) {
	t.Parallel()
	var before, after bool
	err := runTrial(raft.NewRawNode, func(r *raftTrial) {
		r.lead()
		before = r.Status().Progress[trialFollower].RecentActive
		r.prompt()
		after = r.Status().Progress[trialFollower].RecentActive
	})
	if err != nil || before || !after {
		t.Errorf("the follower was active: %v, and is: %v; %v", before, after, err)
	}
}

func TestRaftPanicsOverAnEmptyReadBeforeACampaign(t *testing.T) {
	t.Parallel()
	for name, campaign := range map[string]func(*raftTrial){
		"a call": func(r *raftTrial) { r.note(r.Campaign()) },
		"a timeout": func(r *raftTrial) {
			for range 20 {
				r.Tick()
			}
		},
		"a transfer": func(r *raftTrial) { r.hear(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}) },
	} {
		err := runTrial(raft.NewRawNode, func(r *raftTrial) { r.store.misses = true; campaign(r) })
		if err == nil || !strings.Contains(err.Error(), "got 0 entries") {
			t.Errorf("%s: the trial ends with %v", name, err)
		}
	}
}
