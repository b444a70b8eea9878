package publicapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// threeChannels is a subscription to a stream without state, with or without a handle.
type threeChannels struct {
	propose chan<- []byte
	commits <-chan []byte
	errs    <-chan error
	applied func(change []byte)
}

type openChannels func(context.Context, *testing.T, copycat.CopyCat) threeChannels

var noState = copycat.AllowEmpty(func() ([]byte, error) { return nil, nil })

func openPlainChannels(_ context.Context, t *testing.T, cc copycat.CopyCat) threeChannels {
	propose, commits, errs, consume, err := cc.SubscribeToDataStructure(textID, noState)
	rig.Is(t, err, nil)
	return threeChannels{propose, commits, errs, func(change []byte) {
		if change == nil {
			_, _ = consume() // it fails only at the end
		}
	}}
}

func openHandleChannels(ctx context.Context, t *testing.T, cc copycat.CopyCat) threeChannels {
	ch := rig.Must(copycat.SubscribeToDataStructureWith(ctx, cc, textID, noState))(t)
	return threeChannels{ch.Proposals(), ch.Commits(), ch.Errors(), func(change []byte) {
		if change == nil {
			_, _ = ch.Snapshot() // a nil was received
		}
		ch.Applied()
	}}
}

// onBothChannels runs a test with and without a handle.
func onBothChannels(t *testing.T, nodes int, test func(context.Context, *testing.T, *copycattest.Simulation, openChannels)) {
	for name, open := range map[string]openChannels{"plain": openPlainChannels, "handle": openHandleChannels} {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) { test(ctx, t, c, open) })
		})
	}
}

// next returns the next change.
func (s threeChannels) next() (_ string, open bool) {
	for change := range s.commits {
		if s.applied(change); change != nil {
			return string(change), true
		}
	}
	return "", false
}

// outcomes reads both channels in the background. Its result waits until they are closed.
func (s threeChannels) outcomes() func() (committed []string, failed []error) {
	var reading sync.WaitGroup
	var committed []string
	var failed []error
	reading.Go(func() {
		for change, open := s.next(); open; change, open = s.next() {
			committed = append(committed, change)
		}
	})
	reading.Go(func() { failed = s.failures() })
	return func() ([]string, []error) { reading.Wait(); return committed, failed }
}

// failures reads the error channel to its end, and returns the proposal errors.
func (s threeChannels) failures() (failed []error) {
	for err := range s.errs {
		if _, ok := errors.AsType[*copycat.ProposalError](err); ok {
			failed = append(failed, err)
		}
	}
	return failed
}

func numberedLines(n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprintf("line %05d %s", i, alphabet[:i%26]))
	}
	return lines
}

// The race detector checks here that CopyCat has ceased to read a slice when its change comes back.
func TestBufferMayBeReusedAfterItsOutcome(t *testing.T) {
	onBothChannels(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
		s, buffer := open(ctx, t, c.Node(0)), make([]byte, 0, 64)
		for i, line := range numberedLines(2 * 26) {
			s.propose <- append(buffer, line...)
			for range i { // each makes CopyCat look at pending changes, or forget the buffer
				s.propose <- []byte("other")
			}
			got, _ := s.next()
			rig.Equal(t, got, line)
			clear(buffer[:cap(buffer)])
			for range i {
				s.next()
			}
		}
		close(s.propose)
		_, failed := s.outcomes()()
		rig.Equal(t, len(failed), 0)
	})
}

func TestUnchangedMemoryMayBeSentAgain(t *testing.T) {
	onBothChannels(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
		s, constant, growing := open(ctx, t, c.Node(0)), []byte(alphabet), make([]byte, 0, 1<<16)
		var sent []string
		for i, line := range numberedLines(200) { // before any loop runs, and beyond the commit channel's capacity
			growing = append(growing, line...)
			for _, change := range [][]byte{constant, constant[i%5 : i%5+i%7], growing[len(growing)-len(line):]} {
				sent = append(sent, string(change))
				s.propose <- change
			}
		}
		close(s.propose)
		committed, failed := s.outcomes()()
		rig.Equal(t, slices.Equal(committed, sent), true)
		rig.Equal(t, len(failed), 0)
	})
}

func TestSendsNeedNoRunningLoop(t *testing.T) {
	onBothChannels(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
		s := open(ctx, t, c.Node(0))
		s.propose <- []byte("first")
		for change := range s.commits { // holds up delivery, as a sender does that holds the loop's mutex
			if change != nil {
				for _, line := range numberedLines(1000) {
					s.propose <- []byte(line)
				}
				s.applied(change)
				break
			}
			s.applied(change)
		}
		close(s.propose)
		committed, _ := s.outcomes()()
		rig.Equal(t, len(committed), 1000)
	})
}

// subscriptionEnds are the ways in which node 0's subscription ends without its program's doing.
var subscriptionEnds = map[string]func(context.Context, *copycattest.Simulation) error{
	"Shutdown": func(_ context.Context, c *copycattest.Simulation) error { c.Node(0).Shutdown(); return nil },
	"deletion": func(ctx context.Context, c *copycattest.Simulation) error {
		return c.Node(0).DeleteDataStructure(ctx, textID)
	},
}

func TestLoopThatSendsEndsWithItsSubscription(t *testing.T) {
	for name, end := range subscriptionEnds {
		t.Run(name, func(t *testing.T) {
			onBothChannels(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
				s, sent := open(ctx, t, c.Node(0)), 20
				for range sent {
					s.propose <- []byte("a")
				}
				failures := rig.Go(func() ([]error, error) { return s.failures(), nil })
				received := make(chan int)
				go func() {
					n := 0
					for _, open := s.next(); open; _, open = s.next() {
						time.Sleep(100 * time.Millisecond)
						s.propose <- []byte("a")
						n++
					}
					received <- n
				}()
				time.Sleep(5 * time.Second)
				rig.Is(t, end(ctx, c), nil)
				select {
				case n := <-received:
					// The last round of changes was not delivered: each of them has failed, or was committed at Shutdown.
					if failed := len(rig.Must(failures())(t)); n < sent || failed == 0 || name == "deletion" && failed != sent {
						t.Errorf("%d changes came back, and %d of the last %d have failed", n, failed, sent)
					}
				case <-time.After(10 * time.Second):
					t.Fatal("the loop has not ended")
				}
			})
		})
	}
}

func TestNoSendSucceedsBesideAClosedCommitChannel(t *testing.T) {
	for name, end := range subscriptionEnds {
		t.Run(name, func(t *testing.T) {
			onBothChannels(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
				s := open(ctx, t, c.Node(0))
				s.propose <- []byte("a")
				s.next()
				ended := rig.Go(func() (bool, error) { return true, end(ctx, c) })
				for _, open := s.next(); open; _, open = s.next() {
					t.Error("a change has come twice")
				}
				for range 300 {
					select {
					case s.propose <- []byte("late"):
						t.Fatal("a send has succeeded after the end")
					case <-s.commits:
						time.Sleep(10 * time.Millisecond)
					}
				}
				rig.Must(ended())(t)
			})
		})
	}
}

func TestSendRightAfterTheEndIsReported(t *testing.T) {
	onBothChannels(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
		s := open(ctx, t, c.Node(0))
		rig.Is(t, c.Node(0).DeleteDataStructure(ctx, textID), nil)
		_, isOpen := s.next()
		rig.Equal(t, isOpen, false)
		s.propose <- []byte("late")
		failed := s.failures()
		rig.Equal(t, len(failed), 1)
		rig.Is(t, failed[0], copycat.ErrDeleted)
	})
}

func TestStoppingNodeCommitsWhatWasSent(t *testing.T) {
	long.Medium(t)
	for name, stop := range map[string]func(context.Context, copycat.CopyCat) error{
		"Shutdown": func(_ context.Context, cc copycat.CopyCat) error { cc.Shutdown(); return nil },
		"Leave":    func(ctx context.Context, cc copycat.CopyCat) error { return cc.Leave(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			onBothChannels(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
				reader := runText(ctx, t, c.Node(1))
				time.Sleep(10 * time.Second)
				s, lines := open(ctx, t, c.Node(0)), numberedLines(500)
				outcomes := s.outcomes()
				for _, line := range lines {
					s.propose <- []byte(line)
				}
				rig.Is(t, stop(ctx, c.Node(0)), nil)
				_, failed := outcomes()
				rig.Equal(t, len(failed), 0)
				rig.Equal(t, reader.current(ctx, t) == strings.Join(lines, ""), true)
			})
		})
	}
}

func TestShutdownWaitsForPendingChangesWithinBounds(t *testing.T) {
	long.Medium(t)
	for name, c := range map[string]struct {
		obstruct    func(*copycattest.Simulation)
		least, most time.Duration
	}{
		"without a quorum": {func(c *copycattest.Simulation) { c.Isolate(0) }, 0, time.Second},
		"with a full disk": {func(c *copycattest.Simulation) { c.FillDisk(0) }, 2 * time.Second, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			onBothChannels(t, 3, func(ctx context.Context, t *testing.T, sim *copycattest.Simulation, open openChannels) {
				s := open(ctx, t, sim.Node(0))
				outcomes := s.outcomes()
				time.Sleep(10 * time.Second)
				c.obstruct(sim)
				time.Sleep(10 * time.Second)
				s.propose <- make([]byte, 1<<20)
				began := time.Now()
				sim.Node(0).Shutdown()
				if took := time.Since(began); took < c.least || took > c.most {
					t.Errorf("Shutdown took %s, want %s to %s", took, c.least, c.most)
				}
				_, failed := outcomes()
				rig.Equal(t, len(failed), 1)
			})
		})
	}
}
