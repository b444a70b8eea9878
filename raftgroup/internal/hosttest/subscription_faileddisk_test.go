package hosttest_test

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// failingDisk is a node's disk that can fail for good: it takes nothing more, and gives
// nothing of the log that lies on it.
type failingDisk struct {
	log      *faultyLog
	from, to atomic.Uint64
	hits     atomic.Int64
}

// newFailingDisk gives such a disk to a node that has not started yet.
func newFailingDisk(c *rig.Cluster, n *rig.Node) *failingDisk {
	d := &failingDisk{}
	d.from.Store(math.MaxUint64)
	c.Tune = func(cfg *raftgroup.Config) {
		if cfg.Node == n.ID {
			d.log = &faultyLog{Log: cfg.Log.(*wal.Log)}
			cfg.Log = rottenLog{d.log, &d.from, &d.to, &d.hits}
		}
	}
	return d
}

func (d *failingDisk) fail() {
	d.to.Store(math.MaxUint64)
	d.from.Store(1)
	d.log.refuse(wal.ErrFailed)
}

// TestDrainFromAFailedDisk: a subscription that is behind unsubscribes on a node whose disk has
// failed. It gets the rest from another node. If none can be reached it ends all the same, and hears
// that it has not been handed all of its own.
func TestDrainFromAFailedDisk(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, alone := range []bool{false, true} {
		t.Run(fmt.Sprintf("alone %v", alone), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 2, 1)
				disk := newFailingDisk(c, c.Nodes[1])
				d := newDrains(t, c)
				const large = 32 // of 64 KiB: more than is read ahead
				for range large {
					d.j.sub.Propose() <- make([]byte, 64<<10)
				}
				c.Wait(time.Minute, "these too", func() bool { return d.first.count() == behind+large })
				time.Sleep(time.Second) // the learner has heard, and settled them
				disk.fail()
				if alone {
					c.Partition(c.Nodes[:1], c.Nodes[1:])
				}
				close(d.j.sub.Propose())
				time.Sleep(time.Second) // the replica has stopped
				close(d.j.gate)
				ends(c, d.j)
				if whole := d.j.count() == behind+large; whole == alone || d.j.told(api.ErrUndelivered) != alone {
					t.Errorf("it ended after %d of %d changes; errors %v", d.j.count(), behind+large, d.j.errors())
				}
			})
		})
	}
}

// TestConsumeFromAFailedDisk: a SnapshotConsumer whose provider failed looks for something
// to load, on a disk that has failed. Once its program has unsubscribed, it does not wait for that.
func TestConsumeFromAFailedDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		disk := newFailingDisk(c, c.Nodes[0])
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1, SnapshotEntries: 100})
		asked, answer := make(chan struct{}), make(chan struct{})
		calls := 0
		sub, err := c.Nodes[0].Host.Subscribe(api.SubscriptionConfig{Structure: s, Provider: func() ([]byte, error) {
			if calls++; calls == 1 {
				return nil, nil
			}
			close(asked)
			<-answer
			return nil, errors.New("not now")
		}})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for range sub.Errors() {
			}
		}()
		var loaded error
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for p := range sub.Commits() {
				if p == nil {
					_, loaded = sub.Consume()
				}
			}
		}()
		for i := range 300 {
			sub.Propose() <- fmt.Appendf(nil, "%d", i)
			time.Sleep(time.Millisecond)
		}
		<-asked
		disk.fail()
		close(sub.Propose())
		close(answer)
		select {
		case <-ended:
		case <-time.After(time.Minute):
			t.Fatal("the consumer waits for what cannot be read")
		}
		if !errors.Is(loaded, api.ErrClosed) {
			t.Errorf("consume: %v", loaded)
		}
	})
}
