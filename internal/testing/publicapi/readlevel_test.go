package publicapi

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

func TestBoundedStaleness(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		c.Net.SetLatency(40 * time.Millisecond)
		far, copied := (c.leader()+1)%3, &wordList{}
		writer, reader := c.subscribe(c.leader(), &wordList{}), c.subscribe(far, copied)
		level := copycat.BoundedStaleness(time.Second)
		c.expect(reader.Read(c.ctx(), copycat.BoundedStaleness(time.Hour)), nil) // the tighter bound has to take over
		for i := range 15 {
			began := time.Now()
			c.expect(reader.Read(c.ctx(), level), nil)
			if waited := time.Since(began); waited > 0 {
				t.Fatalf("read %d waited %s", i, waited)
			}
			time.Sleep(time.Duration(i) * 100 * time.Millisecond)
		}

		c.isolate(far)
		c.propose(writer, "a")
		time.Sleep(time.Second)
		c.expect(reader.Read(c.timeout(time.Second), level), context.DeadlineExceeded)
		c.expect(reader.Read(c.timeout(time.Second), copycat.Linearizable), context.DeadlineExceeded)
		c.expect(reader.Read(c.ctx(), copycat.LocalRead), nil)
		c.Net.Heal()
		c.expect(reader.Read(c.ctx(), level), nil)
		copied.expect(t, "a")

		c.Wait(time.Minute, "quiescence without readers", func() bool { return c.status(far).Quiet })
		c.expect(reader.Unsubscribe(c.ctx()), nil)
		c.expect(reader.Read(c.ctx(), copycat.BoundedStaleness(time.Hour)), copycat.ErrClosed)
	})
}

// suspendClock also counts the time for which the machines were suspended, unlike Go's monotonic clock.
type suspendClock struct{ suspended atomic.Int64 }

func (c *suspendClock) Now() time.Time { return time.Now().Add(time.Duration(c.suspended.Load())) }

func TestBoundedStalenessCountsASuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, clock := rig.New(t, 3, 1), new(suspendClock)
		nodes.Tune = func(cfg *raftgroup.Config) { cfg.BootClock = clock }
		c := virtualCluster{nodes, nodes.Born(rig.Structure(1), 3, engine.Options{})}
		far := (c.leader() + 1) % 3
		writer, reader := c.subscribe(c.leader(), &wordList{}), c.subscribe(far, &wordList{})
		level := copycat.BoundedStaleness(time.Minute)
		c.expect(reader.Read(c.ctx(), level), nil)

		c.isolate(far)
		c.propose(writer, "a")
		c.expect(reader.Read(c.timeout(time.Second), level), nil)
		clock.suspended.Add(int64(time.Hour))
		c.expect(reader.Read(c.timeout(time.Second), level), context.DeadlineExceeded)
	})
}

func TestReadYourWritesOnAnotherNode(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		far, copied := (c.leader()+1)%3, &wordList{}
		writer, reader := c.subscribe(c.leader(), &wordList{}), c.subscribe(far, copied)
		c.isolate(far)
		c.propose(writer, "a")
		written := copycat.AtLeast(writer.Position())
		c.expect(reader.Read(c.timeout(time.Second), written), context.DeadlineExceeded)
		c.Net.Heal()
		c.expect(reader.Read(c.ctx(), written), nil)
		copied.expect(t, "a")
		c.isolate(far)
		c.expect(reader.Read(c.ctx(), written), nil)

		c.id = c.Born(rig.Structure(2), 1, engine.Options{})
		c.expect(c.subscribe(0, &wordList{}).Read(c.ctx(), written), copycat.ErrForeignPosition)
	})
}
