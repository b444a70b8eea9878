package subscription

import (
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/largebuf"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// unattached returns a subscription without a host or a replica.
func unattached(cfg api.SubscriptionConfig) *Subscription {
	s, _ := New(hostenv.New(hostenv.Config{Clock: bubbleClock{}}), quietOwner{}, cfg)
	return s
}

type quietOwner struct{ Owner }

func (quietOwner) NoteSlowConsumer() {}
func (quietOwner) Unqueue()          {}
func (quietOwner) Remove()           {}

// logSource serves a fixed log, without snapshots.
type logSource struct {
	Source
	log     []*raftpb.Entry
	applied atomic.Uint64
}

func (l *logSource) Key() id.Group                 { return id.Group{} }
func (l *logSource) Status() *api.GroupStatus      { return &api.GroupStatus{} }
func (l *logSource) Applied() uint64               { return l.applied.Load() }
func (l *logSource) Log(bool) grouplog.EntryReader { return l }
func (l *logSource) NoteError(error)               {}
func (l *logSource) Share(*grouplog.State)         {}

func (l *logSource) BorrowEntries(_, _, _ uint64, _ *largebuf.Set) []*raftpb.Entry { return nil }

func (l *logSource) Detach(*Subscription) <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

func (l *logSource) OpenSnapshot() (*LoadPoint, error) {
	return &LoadPoint{State: fixture.NewTestState()}, nil
}

func (l *logSource) ReadEntries(lo, hi, _ uint64) ([]*raftpb.Entry, error) {
	return slices.Clone(l.log[lo-1 : min(hi-1, lo+9)]), nil // the cursor clears what it has read
}
