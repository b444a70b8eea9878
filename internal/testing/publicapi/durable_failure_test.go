package publicapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestKeeperResumesADurable(t *testing.T) {
	long.Medium(t)
	for name, wrap := range map[string]func(*tape) copycat.StateMachine{
		"panic": func(d *tape) copycat.StateMachine { return d },
		"error": func(d *tape) copycat.StateMachine { return batchedTape{d} },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				d := &tape{}
				kept := rig.Must(copycat.KeepOpen(ctx, c.Node(1), func(ctx context.Context, cc copycat.CopyCat) (*copycat.Subscription, error) {
					return openTape(ctx, cc, wrap(d))
				}))(t)
				first := rig.Must(kept.Get(ctx))(t)
				rig.Must(first.Propose(ctx, []byte("a")))(t)
				d.failApply.Store(true)
				rig.Is(t, rig.Err(first.Propose(ctx, []byte("b"))), copycat.ErrNoResult)
				d.failApply.Store(false)
				rig.Is(t, first.Err(), errLocked)

				rig.Must(rig.Must(kept.Get(ctx))(t).Propose(ctx, []byte("c")))(t)
				rig.Equal(t, d.content(), "abc")
				time.Sleep(time.Minute)
				rig.Equal(t, isReady(c.Node(1)), true)
				rig.Is(t, c.Node(1).WaitHealthy(ctx), nil)
			})
		})
	}
}

func TestLastingDatabaseFailure(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		secret := copycat.WithKeyring(rig.Must(copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32)))(t))
		home, d := rig.Must(openTape(ctx, c.Node(0), &tape{}, secret))(t), &tape{}
		var openings atomic.Int32
		kept := rig.Must(copycat.KeepOpen(ctx, c.Node(1), func(ctx context.Context, cc copycat.CopyCat) (*copycat.Subscription, error) {
			openings.Add(1)
			return copycat.SubscribeWith(ctx, cc, tapeID, batchedTape{d}, secret)
		}))(t)
		d.failApply.Store(true)
		rig.Must(home.Propose(ctx, []byte("a")))(t)
		time.Sleep(2 * time.Second)
		rig.Equal(t, isReady(c.Node(1)), true)
		time.Sleep(8 * time.Second)
		for range 200 { // also during each attempt
			time.Sleep(101 * time.Millisecond)
			rig.Equal(t, isReady(c.Node(1)), false)
		}
		rig.Equal(t, isReady(c.Node(0)), true)
		rig.Equal(t, severityOf(c.Node(1), copycat.ConditionDatabaseFailed), copycat.SeverityCritical)
		rig.Equal(t, strings.Contains(fmt.Sprint(c.Node(1).Status().Conditions), errLocked.Error()), false) // the structure is encrypted
		rig.Is(t, rig.Err(kept.Get(copycat.RequireQuorum(ctx))), errLocked)
		if n := openings.Load(); n < 10 || n > 25 {
			t.Errorf("%d openings in 30 s", n)
		}

		d.failApply.Store(false)
		rig.Must(kept.Get(ctx))(t)
		rig.Equal(t, d.content(), "a")
		rig.Eventually(t, func() bool { return isReady(c.Node(1)) })
	})
}

func TestDatabaseMayBeClosedAfterUnsubscribeTimesOut(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		d := &tape{}
		sub := rig.Must(openTape(ctx, c.Node(0), d))(t)
		rig.Must(sub.Propose(ctx, []byte("a")))(t)
		c.Isolate(0)
		rig.Is(t, sub.Send(ctx, []byte("b")), nil)
		brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		rig.Is(t, sub.Unsubscribe(brief), context.DeadlineExceeded)
		d.failApply.Store(true)
		c.Heal()
		expectOnErrors(t, sub.Errors(), errLocked)
		time.Sleep(time.Minute)
		rig.Equal(t, isReady(c.Node(0)), true)
		rig.Is(t, c.Node(0).WaitHealthy(ctx), nil)
	})
}

func TestNoReadOfAHalfRestoredDatabase(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		home, d := rig.Must(openTape(ctx, c.Node(0), &tape{}))(t), &tape{}
		expectWait := func(sub *copycat.Subscription, level copycat.ReadLevel) {
			t.Helper()
			brief, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			rig.Is(t, sub.Read(brief, level), context.DeadlineExceeded)
		}
		rig.Must(home.Propose(ctx, make([]byte, 100_000)))(t)
		rig.Is(t, copycat.TakeSnapshot(ctx, c.Node(0), tapeID), nil)
		d.failRestores.Store(true)
		sub := rig.Must(copycat.SubscribeWith(ctx, c.Node(1), tapeID, d))(t)
		for _, level := range []copycat.ReadLevel{copycat.LocalRead, copycat.AtLeast(home.Position()), copycat.BoundedStaleness(time.Hour)} {
			expectWait(sub, level)
		}
		rig.Equal(t, isReady(c.Node(1)), false)

		c.Isolate(1) // after a crash, only the missing position tells
		c.Crash(1)
		sub = rig.Must(c.Start(1).Subscribe(tapeID, d))(t)
		expectWait(sub, copycat.LocalRead)
		rig.Is(t, sub.Unsubscribe(ctx), nil)
		rig.Is(t, sub.Read(ctx, copycat.LocalRead), copycat.ErrClosed)

		c.Heal()
		sub = rig.Must(c.Node(1).Subscribe(tapeID, d))(t)
		time.Sleep(30 * time.Second)
		d.failRestores.Store(false)
		rig.Is(t, sub.Read(ctx, copycat.LocalRead), nil)
		rig.Equal(t, len(d.content()), 100_000)
		rig.Is(t, sub.ReadBarrier(ctx), nil)
		rig.Equal(t, isReady(c.Node(1)), true)
		rig.Is(t, sub.Unsubscribe(ctx), nil)
		rig.Is(t, sub.Read(ctx, copycat.LocalRead), nil)
	})
}

func TestOnlyAStalledRestoreIsSlow(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		home := rig.Must(openTape(ctx, c.Node(0), tapeOf(20_000)))(t)
		for range 2 { // the base, and then a snapshot
			steady := rig.Must(openTape(ctx, c.Node(0), &tape{delay: 4 * time.Second}))(t)
			select {
			case err := <-steady.Errors():
				t.Errorf("a steady Restore reports: %v", err)
			case <-time.After(time.Minute):
			}
			stalled := rig.Must(openTape(ctx, c.Node(0), &tape{delay: 11 * time.Second}))(t)
			expectOnErrors(t, stalled.Errors(), copycat.ErrSlowConsumer)
			rig.Is(t, errors.Join(steady.Unsubscribe(ctx), stalled.Unsubscribe(ctx)), nil)
			rig.Must(home.Propose(ctx, []byte("a")))(t)
			rig.Is(t, copycat.TakeSnapshot(ctx, c.Node(0), tapeID), nil)
		}
	})
}

func TestFirstDownloadIsNotCritical(t *testing.T) {
	long.Medium(t)
	simulate(t, 4, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		const size = 12 << 20
		rig.Is(t, copycat.CreateFromSnapshot(ctx, c.Node(0), tapeID, io.LimitReader(rand.NewChaCha8([32]byte{}), size), size), nil)
		rig.Must(rig.Must(openTape(ctx, c.Node(0), &tape{}))(t).Propose(ctx, []byte("a")))(t)
		sub := rig.Must(c.Node(3).Subscribe(tapeID, &tape{}))(t)
		time.Sleep(5 * time.Second)
		rig.Equal(t, severityOf(c.Node(3), copycat.ConditionNoReplica), copycat.SeverityWarning)
		c.Isolate(3)
		rig.Eventually(t, func() bool {
			time.Sleep(5 * time.Second)
			return severityOf(c.Node(3), copycat.ConditionNoReplica) == copycat.SeverityCritical
		})
		c.Heal()
		rig.Is(t, sub.ReadBarrier(ctx), nil)
	}, func(cfg *copycat.Config) { cfg.NonVoting, cfg.SnapshotBandwidth = cfg.DataCenter == "dc4", 1<<20 })
}
