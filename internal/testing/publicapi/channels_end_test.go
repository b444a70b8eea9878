package publicapi

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestChannelsUnsubscribeSettlesWhatWasSent(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		for i, unsubscribe := range []func(*textCopy){
			func(a *textCopy) { close(a.Proposals()) },
			func(a *textCopy) { rig.Is(t, a.Unsubscribe(ctx), nil) },
		} {
			a := runText(ctx, t, c.Node(0))
			for range 600 {
				a.Proposals() <- []byte("x")
			}
			rig.Is(t, a.Err(), nil)
			unsubscribe(a)
			rig.Is(t, a.Propose(ctx, []byte("late")), copycat.ErrClosed)
			rig.Is(t, nextError(ctx, a.Channels), nil)
			<-a.Done()
			rig.Is(t, a.Err(), copycat.ErrClosed)
			rig.Equal(t, a.local(), strings.Repeat("x", 600*(i+1)))
			rig.Is(t, a.ReadBarrier(ctx), copycat.ErrClosed)
			rig.Is(t, a.Unsubscribe(ctx), nil)
		}
	})
}

func TestChannelsUnsubscribeNeedsNoLoopAfterItsContext(t *testing.T) {
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a := rig.Must(openText(ctx, c.Node(0)))(t)
		a.Proposals() <- []byte("a")
		<-a.Commits() // and never confirmed
		c.Isolate(0)
		for range 3 {
			a.Proposals() <- []byte("b")
		}
		rig.Is(t, a.Unsubscribe(forASecond(t)), context.DeadlineExceeded)
		select {
		case <-a.Done():
		case <-time.After(4 * time.Second):
			t.Fatal("the subscription has not ended")
		}
		failed := 0
		for err := range a.Errors() {
			failed += countFailed(err)
		}
		rig.Equal(t, failed, 3)
		rig.Is(t, a.Err(), copycat.ErrClosed)
		rig.Is(t, a.Err(), copycat.ErrSlowConsumer)
		rig.Is(t, a.Unsubscribe(ctx), context.DeadlineExceeded)

		c.Heal()
		time.Sleep(5 * time.Second)
		st, _ := c.Node(0).DataStructureStatus(textID)
		rig.Equal(t, st.Sessions, 0)
	})
}

func TestChannelsUnsubscribeAbandonsOnlyAStalledLoop(t *testing.T) {
	const changes = 5
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a := rig.Must(openText(ctx, c.Node(0)))(t)
		a.Proposals() <- []byte("a")
		<-a.Commits()
		a.Applied()
		c.Isolate(0)
		for range changes {
			a.Proposals() <- []byte("b")
		}
		rig.Is(t, a.Unsubscribe(forASecond(t)), context.DeadlineExceeded)
		time.Sleep(5 * time.Second) // waiting for a quorum is not a stall
		rig.Is(t, a.Err(), nil)
		c.Heal()
		for range changes - 1 { // neither is a slow loop
			rig.Equal(t, string(<-a.Commits()), "b")
			time.Sleep(2 * time.Second)
			rig.Is(t, a.Err(), nil)
			a.Applied()
		}
		time.Sleep(4 * time.Second)
		rig.Is(t, a.Err(), copycat.ErrSlowConsumer)
	})
}

func TestChannelsUnsubscribeAbandonsABlockedProvider(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		results := make(chan []byte, 1)
		defer close(results)
		results <- nil // the base
		ch := rig.Must(copycat.SubscribeToDataStructureWith(ctx, c.Node(0), textID, func() ([]byte, error) { return <-results, nil }))(t)
		ch.Proposals() <- []byte("a")
		<-ch.Commits()
		ch.Applied()
		time.Sleep(3 * time.Second)
		rig.Is(t, ch.Unsubscribe(forASecond(t)), context.DeadlineExceeded)
		time.Sleep(6 * time.Second)
		rig.Is(t, ch.Err(), copycat.ErrSlowConsumer)
	}, func(cfg *copycat.Config) { cfg.SnapshotEntries = 1 })
}

func TestChannelsUnsubscribeAgainWithMoreTime(t *testing.T) {
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a := runText(ctx, t, c.Node(0))
		rig.Is(t, a.Propose(ctx, []byte("a")), nil)
		c.Isolate(0)
		a.Proposals() <- []byte("b")
		rig.Is(t, a.Unsubscribe(forASecond(t)), context.DeadlineExceeded)
		time.AfterFunc(4*time.Second, c.Heal)
		rig.Is(t, a.Unsubscribe(ctx), nil)
		rig.Is(t, nextError(ctx, a.Channels), nil)
		<-a.Done()
		rig.Equal(t, a.local(), "ab")
	})
}

// countFailed counts the proposal errors in an error, which may be a joined one.
func countFailed(err error) (n int) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, err := range joined.Unwrap() {
			n += countFailed(err)
		}
	} else if _, ok := errors.AsType[*copycat.ProposalError](err); ok {
		n++
	}
	return n
}

// sendUntilBlocked fills the window and the propose channel.
func sendUntilBlocked(ch *copycat.Channels, size int) (sent int) {
	for ; ; sent++ {
		select {
		case ch.Proposals() <- make([]byte, size):
		case <-time.After(time.Second):
			return sent
		}
	}
}

func smallWindow(cfg *copycat.Config) { cfg.WindowBytes, cfg.MaxProposalBytes = 32<<10, 1024 }

func TestChannelsReportEveryChangeAtShutdown(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		prompt, slow, late := runText(ctx, t, c.Node(0)).Channels, openWriter(ctx, t, c.Node(0)), openWriter(ctx, t, c.Node(0))
		spell(ctx, t, late, "a")
		c.Isolate(0)
		sent := []int{sendUntilBlocked(prompt, 10), sendUntilBlocked(slow, 10), sendUntilBlocked(late, 10)}
		rig.Is(t, late.Propose(copycat.RequireQuorum(ctx), []byte("b")), copycat.ErrNoQuorum)
		count := func(ch *copycat.Channels, pause time.Duration) func() (int, error) {
			return rig.Go(func() (n int, _ error) {
				for err := range ch.Errors() {
					n += countFailed(err)
					time.Sleep(pause)
				}
				return n, nil
			})
		}
		counts := []func() (int, error){count(prompt, 0), count(slow, 100*time.Millisecond)}
		c.Stop(0)
		for i, counted := range append(counts, count(late, 0)) {
			rig.Equal(t, rig.Must(counted())(t), sent[i])
		}
	}, smallWindow)
}

func TestChannelsBoundUnreadErrors(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		warns := func() bool {
			time.Sleep(10 * time.Second)
			return slices.ContainsFunc(c.Node(0).Status().Conditions, func(found copycat.Condition) bool {
				return found.Kind == copycat.ConditionUnreadErrors && errors.Is(found.Cause, copycat.ErrProposalTooLarge)
			})
		}
		writer := openWriter(ctx, t, c.Node(0))
		sent := sendUntilBlocked(writer, 2000)
		rig.Equal(t, warns(), true)
		for range sent {
			rig.Is(t, nextError(ctx, writer), copycat.ErrProposalTooLarge)
		}
		spell(ctx, t, writer, "a")
		rig.Equal(t, warns(), false)
	}, smallWindow)
}

func TestChannelsEndAmidABatch(t *testing.T) {
	long.Medium(t)
	for name, end := range map[string]func(context.Context, copycat.CopyCat) error{
		"Shutdown": func(_ context.Context, cc copycat.CopyCat) error { cc.Shutdown(); return nil },
		"Leave":    func(ctx context.Context, cc copycat.CopyCat) error { return cc.Leave(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				a := rig.Must(openText(ctx, c.Node(0)))(t)
				proposed, read := make(chan error, 1), make(chan error, 2)
				go func() { proposed <- a.Propose(ctx, []byte(">")) }()
				<-a.Commits()
				go func() { read <- a.ReadBarrier(ctx) }()
				go func() { read <- a.Read(ctx, copycat.AtLeast(a.Position())) }()
				spell(ctx, t, openWriter(ctx, t, c.Node(1)), alphabet)
				time.Sleep(5 * time.Second) // the leader asks a for a snapshot

				rig.Is(t, end(ctx, c.Node(0)), nil)
				err := <-proposed
				rig.Is(t, err, copycat.ErrNoResult)
				rig.Is(t, err, copycat.ErrClosed)
				rig.Is(t, <-read, copycat.ErrClosed)
				rig.Is(t, <-read, copycat.ErrClosed)
				rig.Is(t, a.Read(ctx, copycat.LocalRead), nil)
				rig.Is(t, nextError(ctx, a.Channels), nil)
				a.Applied()
				a.Applied()
				_, open := <-a.Commits()
				rig.Equal(t, open, false)
				rig.Equal(t, a.provided.Load(), 1) // for the base
				rig.Equal(t, runText(ctx, t, c.Node(1)).current(ctx, t), ">"+alphabet)
			}, snapshotOften)
		})
	}
}

func TestChannelsThroughDeletionAndCreation(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a := rig.Must(openText(ctx, c.Node(0)))(t)
		spell(ctx, t, openWriter(ctx, t, c.Node(0)), "abc")
		rig.Is(t, c.Node(0).DeleteDataStructure(ctx, textID), nil)
		rig.Is(t, nextError(ctx, a.Channels), copycat.ErrDeleted)
		a.loop(0)
		rig.Equal(t, a.local(), "abc")
		rig.Is(t, a.Err(), copycat.ErrDeleted)
		rig.Is(t, a.Propose(ctx, []byte("d")), copycat.ErrDeleted)

		rig.Is(t, c.Node(0).CreateDataStructure(ctx, textID), nil)
		rig.Equal(t, runText(ctx, t, c.Node(0)).current(ctx, t), "")
	})
}

func TestChannelsWaitOutAFullDisk(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a, large := runText(ctx, t, c.Node(0)), strings.Repeat("x", 1<<20)
		spell(ctx, t, a.Channels, "a")
		c.FillDisk(0)
		a.Proposals() <- []byte(large)
		rig.Is(t, nextError(ctx, a.Channels), copycat.ErrDiskFull)
		c.FreeDisk(0)
		spell(ctx, t, a.Channels, "b")
		rig.Equal(t, a.local() == "a"+large+"b", true)
	})
}
