package publicapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

var textID = copycat.NamedID("text")

// textCopy is a text to which each change is appended.
type textCopy struct {
	*copycat.Channels
	loads, provided atomic.Int32

	mu   sync.Mutex // the provider does not take it
	text string
}

// openText subscribes, and starts no loop.
func openText(ctx context.Context, cc copycat.CopyCat, opts ...copycat.SubscribeOption) (c *textCopy, err error) {
	c = new(textCopy)
	c.Channels, err = copycat.SubscribeToDataStructureWith(ctx, cc, textID, c.provide, opts...)
	return c, err
}

func runText(ctx context.Context, t *testing.T, cc copycat.CopyCat, opts ...copycat.SubscribeOption) *textCopy {
	t.Helper()
	c := rig.Must(openText(ctx, cc, opts...))(t)
	go c.loop(0)
	return c
}

func openWriter(ctx context.Context, t *testing.T, cc copycat.CopyCat) *copycat.Channels {
	t.Helper()
	return rig.Must(copycat.SubscribeToDataStructureWith(ctx, cc, textID, nil))(t)
}

func (c *textCopy) provide() ([]byte, error) {
	c.provided.Add(1)
	return []byte(c.text), nil
}

func (c *textCopy) loop(delay time.Duration) {
	for change := range c.Commits() {
		time.Sleep(delay)
		c.take(change)
	}
}

func (c *textCopy) take(change []byte) {
	defer c.Applied()
	c.mu.Lock()
	defer c.mu.Unlock()
	if change != nil {
		c.text += string(change)
	} else if snapshot, err := c.Snapshot(); err == nil {
		c.text = string(snapshot)
		c.loads.Add(1)
	}
}

func (c *textCopy) local() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.text
}

func (c *textCopy) current(ctx context.Context, t *testing.T) string {
	t.Helper()
	rig.Is(t, c.ReadBarrier(ctx), nil)
	return c.local()
}

const alphabet = "abcdefghijklmnopqrstuvwxyz"

// spell proposes each letter as a change of its own.
func spell(ctx context.Context, t *testing.T, ch *copycat.Channels, letters string) {
	t.Helper()
	for _, letter := range []byte(letters) {
		rig.Is(t, ch.Propose(ctx, []byte{letter}), nil)
	}
}

func snapshotOften(cfg *copycat.Config) { cfg.SnapshotEntries = 10 }

func hasTextSnapshot(cc copycat.CopyCat) bool {
	st, _ := cc.DataStructureStatus(textID)
	return st.Snapshot > 0
}

func awaitTextSnapshot(ctx context.Context, t *testing.T, cc copycat.CopyCat) {
	t.Helper()
	for ; !hasTextSnapshot(cc); time.Sleep(100 * time.Millisecond) {
		rig.Is(t, ctx.Err(), nil)
	}
}

func forASecond(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

func expectNamed(t *testing.T, err, want error, text string) {
	t.Helper()
	rig.Is(t, err, want)
	if !strings.Contains(err.Error(), text) || errors.Is(err, copycat.ErrStateMachine) {
		t.Fatalf("got %q, want an error about %q", err, text)
	}
}

func nextError(ctx context.Context, ch *copycat.Channels) error {
	select {
	case err := <-ch.Errors():
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestChannelsWaitForConfirmations(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a, b := runText(ctx, t, c.Node(0)), rig.Must(openText(ctx, c.Node(1)))(t)
		spell(ctx, t, a.Channels, "a")
		rig.Equal(t, a.local(), "a")
		change := <-b.Commits()
		levels := []copycat.ReadLevel{copycat.Linearizable, copycat.AtLeast(a.Position()), copycat.BoundedStaleness(time.Second)}
		for _, level := range levels {
			rig.Is(t, b.Read(forASecond(t), level), context.DeadlineExceeded)
		}
		rig.Is(t, b.Read(ctx, copycat.LocalRead), nil)
		rig.Is(t, b.ReadBarrier(forASecond(t)), context.DeadlineExceeded)
		rig.Is(t, b.Propose(forASecond(t), []byte("b")), copycat.ErrOutcomeUnknown)
		expectNamed(t, nextError(ctx, b.Channels), copycat.ErrSlowConsumer, "Applied")

		b.take(change)
		go b.loop(0)
		for _, level := range levels {
			rig.Is(t, b.Read(ctx, level), nil)
			rig.Equal(t, b.local(), "ab")
		}
		c.Isolate(1)
		rig.Is(t, b.ReadBarrier(copycat.RequireQuorum(ctx)), copycat.ErrNoQuorum)
		rig.Is(t, b.Propose(copycat.RequireQuorum(ctx), []byte("c")), copycat.ErrNoQuorum)
	})
}

func TestChannelsKeepTheOrderOfSendsAndCalls(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a, want := runText(ctx, t, c.Node(0)), ""
		for _, sends := range []int{1, 2, 1000} {
			for i := range sends {
				a.Proposals() <- fmt.Append(nil, i)
				want += fmt.Sprint(i)
			}
			spell(ctx, t, a.Channels, ";")
			want += ";"
			rig.Equal(t, a.local(), want)
		}
	})
}

func TestChannelsWithOddChanges(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a := rig.Must(openText(ctx, c.Node(0)))(t)
		for want, change := range map[error][]byte{copycat.ErrNilProposal: nil, copycat.ErrProposalTooLarge: make([]byte, 2000)} {
			rig.Is(t, a.Propose(ctx, change), want)
			a.Proposals() <- change
			rig.Is(t, nextError(ctx, a.Channels), want)
		}
		a.Proposals() <- []byte{}
		if change := <-a.Commits(); change == nil || len(change) > 0 {
			t.Fatalf("the empty change has arrived as %#v", change)
		}

		buffer := bytes.Repeat([]byte("x"), 2000)
		refused, _ := errors.AsType[*copycat.ProposalError](a.Propose(ctx, buffer))
		clear(buffer)
		rig.Equal(t, refused.Proposal[0], 'x') // Propose has taken a copy
	}, func(cfg *copycat.Config) { cfg.MaxProposalBytes = 1024 })
}

func TestChannelsSnapshotWaitsForAWorkerQueue(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a, queue := rig.Must(openText(ctx, c.Node(0)))(t), make(chan []byte, 100)
		go func() {
			defer close(queue)
			for change := range a.Commits() {
				queue <- change
			}
		}()
		go func() {
			for change := range queue {
				time.Sleep(200 * time.Millisecond)
				a.take(change)
			}
		}()
		spell(ctx, t, openWriter(ctx, t, c.Node(0)), alphabet)
		awaitTextSnapshot(ctx, t, c.Node(0))
		late := runText(ctx, t, c.Node(0))
		rig.Equal(t, late.current(ctx, t), alphabet)
		rig.Equal(t, late.loads.Load(), 1)
		rig.Equal(t, a.current(ctx, t), alphabet)
		rig.Equal(t, a.loads.Load(), 0) // the producer gets no nil
	}, snapshotOften)
}

func TestChannelsFlowWhileASnapshotIsWritten(t *testing.T) {
	long.Medium(t)
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a := runText(ctx, t, c.Node(0))
		rig.Is(t, a.Propose(ctx, make([]byte, 3<<20)), nil)
		for base := a.provided.Load(); a.provided.Load() == base; time.Sleep(10 * time.Millisecond) {
			spell(ctx, t, a.Channels, "a")
		}
		spell(ctx, t, a.Channels, alphabet)
		rig.Equal(t, hasTextSnapshot(c.Node(0)), false)
		awaitTextSnapshot(ctx, t, c.Node(0))
	}, snapshotOften, func(cfg *copycat.Config) { cfg.SnapshotBandwidth = 1 << 20 })
}

func TestChannelsSurviveTheirProvider(t *testing.T) {
	for name, tc := range map[string]struct {
		fault func() error
		want  error
		text  string
	}{
		"error": {func() error { return errors.New("out of ink") }, copycat.ErrProvider, "out of ink"},
		"panic": {func() error { panic("out of ink") }, copycat.ErrProvider, "out of ink"},
		"slow":  {func() error { time.Sleep(11 * time.Second); return nil }, copycat.ErrProviderSlow, "provider"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				a := new(textCopy)
				a.Channels = rig.Must(copycat.SubscribeToDataStructureWith(ctx, c.Node(0), textID, func() ([]byte, error) {
					snapshot, err := a.provide()
					if a.provided.Load() == 2 { // the first call was for the base
						err = tc.fault()
					}
					return snapshot, err
				}))(t)
				go a.loop(0)
				spell(ctx, t, a.Channels, alphabet)
				expectNamed(t, nextError(ctx, a.Channels), tc.want, tc.text)
				spell(ctx, t, a.Channels, "!")
				rig.Equal(t, a.local(), alphabet+"!")
				rig.Equal(t, a.loads.Load(), 0)
			}, snapshotOften)
		})
	}
}

func TestChannelsNameMistakesInTheLoop(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		first := runText(ctx, t, c.Node(0))
		spell(ctx, t, first.Channels, alphabet)
		awaitTextSnapshot(ctx, t, c.Node(0))
		spell(ctx, t, first.Channels, "!")

		a := rig.Must(openText(ctx, c.Node(0)))(t)
		rig.Eventually(t, func() bool { return len(a.Commits()) == 1 })
		rig.Is(t, rig.Err(a.Snapshot()), copycat.ErrNoSnapshotDue)
		a.Applied() // must not confirm the nil, which is unread
		expectNamed(t, nextError(ctx, a.Channels), copycat.ErrSurplusApplied, "Applied")

		rig.Equal(t, <-a.Commits() == nil, true)
		time.Sleep(time.Second)
		rig.Equal(t, len(a.Commits()), 0)
		a.Applied() // as if the nil were an empty change
		expectNamed(t, nextError(ctx, a.Channels), copycat.ErrSlowConsumer, "Snapshot")

		a.take(<-a.Commits())
		rig.Is(t, rig.Err(a.Snapshot()), copycat.ErrNoSnapshotDue)
		go a.loop(0)
		rig.Equal(t, a.current(ctx, t), alphabet+"!")
	}, snapshotOften)
}

func TestChannelsWithoutACopyProduceNoSnapshot(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		writer := openWriter(ctx, t, c.Node(0))
		spell(ctx, t, writer, alphabet)
		time.Sleep(30 * time.Second)
		rig.Is(t, writer.Unsubscribe(ctx), nil)
		rig.Equal(t, hasTextSnapshot(c.Node(0)), false)
		_, received := <-writer.Commits()
		rig.Equal(t, received, false)
		rig.Is(t, nextError(ctx, writer), nil)

		a := &textCopy{text: "replaced by the writer's empty base"}
		a.Channels = rig.Must(copycat.SubscribeToDataStructureWith(ctx, c.Node(1), textID, a.provide))(t)
		go a.loop(0)
		awaitTextSnapshot(ctx, t, c.Node(1))
		writer = openWriter(ctx, t, c.Node(1))
		spell(ctx, t, writer, "!")
		rig.Is(t, a.Read(ctx, copycat.AtLeast(writer.Position())), nil)
		rig.Equal(t, a.local(), alphabet+"!")
		c.Crash(1)
		rig.Equal(t, runText(ctx, t, c.Start(1)).current(ctx, t), alphabet+"!")

		_, _, _, _, err := c.Node(0).SubscribeToDataStructure(textID, nil)
		expectNamed(t, err, copycat.ErrNoProvider, "SubscribeToDataStructureWith")
	}, snapshotOften)
}

func TestChannelsShareAStructureWithPlainChannels(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a := runText(ctx, t, c.Node(0))
		spell(ctx, t, a.Channels, alphabet)
		awaitTextSnapshot(ctx, t, c.Node(0))
		rig.Is(t, a.Unsubscribe(ctx), nil)

		var text []byte
		propose, commits, _, consume, err := c.Node(0).SubscribeToDataStructure(textID, func() ([]byte, error) { return bytes.Clone(text), nil })
		rig.Is(t, err, nil)
		for _, letter := range []byte(alphabet) {
			propose <- []byte{letter}
		}
		close(propose)
		for change := range commits {
			if text = append(text, change...); change == nil {
				text = rig.Must(consume())(t)
			}
		}
		rig.Equal(t, string(text), alphabet+alphabet)
		rig.Equal(t, runText(ctx, t, c.Node(0)).current(ctx, t), alphabet+alphabet)
	}, snapshotOften)
}
