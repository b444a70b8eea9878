package hosttest_test

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// distantLog takes as much as it is given, and answers each write some time later.
type distantLog struct {
	api.LogStore
	mu   sync.Mutex
	last chan struct{} // closed when the write before has been handed on
}

func (l *distantLog) Submit(updates []wal.Update, done func(error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before, handed := l.last, make(chan struct{})
	l.last = handed
	time.AfterFunc(20*time.Millisecond, func() {
		if before != nil {
			<-before
		}
		l.LogStore.Submit(updates, done)
		close(handed)
	})
}

// TestSmallChangeOnABusyDisk: what another node proposes keeps several appends on their way to this node's disk,
// which keeps up, but takes longer for a sync. A change of this node does not wait for a lull.
func TestSmallChangeOnABusyDisk(t *testing.T) {
	t.Parallel()
	for name, slow := range map[string]int{"of the leader": 0, "of a follower": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 3, 1)
				c.Net.KeepOrder()
				c.Tune = func(cfg *raftgroup.Config) {
					if cfg.Node == c.Nodes[slow].ID {
						cfg.Log = &distantLog{LogStore: cfg.Log}
					}
				}
				s := c.Born(rig.Structure(9), 3, api.Options{})
				own, other := subscribe(t, c.Nodes[slow], api.SubscriptionConfig{Structure: s}), subscribe(t, c.Nodes[1], api.SubscriptionConfig{Structure: s})
				own.propose("first", 1)
				other.propose("first", 1)
				c.Wait(time.Minute, "both", func() bool { return own.count() == 2 })
				for i := range 500 {
					other.sub.Propose() <- []byte("x")
					if i == 100 {
						own.sub.Propose() <- []byte("own")
					}
					time.Sleep(2 * time.Millisecond) // the other node's pace
				}
				if !slices.Contains(other.all(), "own") {
					t.Errorf("it is not among %d changes", other.count())
				}
				c.Wait(time.Minute, "all changes", func() bool { return own.count() == 503 })
			})
		})
	}
}

// busyOnce is a network that has no room for one append to a node, when it is told so.
type busyOnce struct {
	api.Network
	to   id.Node
	busy *atomic.Bool
}

func (n busyOnce) Send(to id.Node, m api.Message) error {
	if to == n.to && !m.Urgent && n.busy.CompareAndSwap(true, false) {
		return api.ErrBusy
	}
	return n.Network.Send(to, m)
}

// TestBacklogEndsUnderLoad: the leader's newest entries are never on its disk yet. A follower for which there was no
// room once gets them as soon as the other one again.
func TestBacklogEndsUnderLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		c.Net.KeepOrder()
		var busy atomic.Bool
		c.Tune = func(cfg *raftgroup.Config) {
			if cfg.Node == c.Nodes[0].ID {
				cfg.Log, cfg.Network = &distantLog{LogStore: cfg.Log}, busyOnce{cfg.Network, c.Nodes[2].ID, &busy}
			}
		}
		s := c.Born(rig.Structure(9), 3, api.Options{})
		proposer, other := subscribe(t, c.Nodes[1], api.SubscriptionConfig{Structure: s}), subscribe(t, c.Nodes[2], api.SubscriptionConfig{Structure: s})
		proposer.propose("first", 1)
		c.Wait(time.Minute, "a change", func() bool { return other.count() == 1 })
		for i := range 500 {
			proposer.sub.Propose() <- []byte("x")
			busy.CompareAndSwap(false, i == 10)
			time.Sleep(2 * time.Millisecond) // the proposer's pace
			if behind := i - other.count(); i > 250 && behind > 7 {
				t.Fatalf("%d changes behind, of which the leader's disk holds up ten", behind)
			}
		}
	})
}
