package publicapi

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// sendFromOutside commits changes through a subscription of its own.
func sendFromOutside(ctx context.Context, t *testing.T, cc copycat.CopyCat, changes int) {
	writer := openPlainChannels(ctx, t, cc)
	outcomes := writer.outcomes()
	for range changes {
		writer.propose <- []byte("question")
	}
	close(writer.propose)
	outcomes()
}

func TestLoopAnswersItsLastCommits(t *testing.T) {
	for name, c := range map[string]struct {
		commits int
		work    time.Duration
		end     string // empty: the loop calls Shutdown
	}{
		"its first send":           {1, 300 * time.Millisecond, "Shutdown"},
		"long work and a deletion": {1, 2 * time.Second, "deletion"},
		"long work and a Shutdown": {1, 4 * time.Second, "Shutdown"},
		"a very slow backlog":      {3, 4 * time.Second, "Shutdown"},
		"a long backlog":           {60, 200 * time.Millisecond, "Shutdown"},
		"a slow backlog":           {3, 900 * time.Millisecond, "Shutdown"},
		"its own Shutdown":         {5, 300 * time.Millisecond, ""},
	} {
		t.Run(name, func(t *testing.T) {
			onBothChannels(t, 1, func(ctx context.Context, t *testing.T, sim *copycattest.Simulation, open openChannels) {
				cc := sim.Node(0)
				s, asked, answered := open(ctx, t, cc), make(chan struct{}, c.commits), make(chan int, 1)
				failures := rig.Go(func() ([]error, error) { return s.failures(), nil })
				go func() {
					n := 0
					for change := range s.commits {
						if string(change) == "question" {
							asked <- struct{}{}
							if time.Sleep(c.work); c.end == "" && n == 0 {
								cc.Shutdown()
							}
							s.propose <- []byte("answer")
							n++
						}
						s.applied(change)
					}
					answered <- n
				}()
				sendFromOutside(ctx, t, cc, c.commits)
				<-asked // the writer may have its commits before this loop has any
				if began := time.Now(); c.end != "" {
					rig.Is(t, subscriptionEnds[c.end](ctx, sim), nil)
					if took := time.Since(began); took > time.Second {
						t.Errorf("the %s has waited %s for the loop", c.end, took)
					}
				}
				select {
				case n := <-answered:
					if failed := len(rig.Must(failures())(t)); n == 0 || failed != n {
						t.Errorf("%d of %d late sends were reported", failed, n)
					}
				case <-time.After(time.Minute):
					t.Fatal("the loop has not ended")
				}
			})
		})
	}
}

func TestErrorChannelClosesFiveSecondsAfterTheLoopsLastCommit(t *testing.T) {
	for name, end := range subscriptionEnds {
		t.Run(name, func(t *testing.T) {
			onBothChannels(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
				idle, closing := open(ctx, t, c.Node(0)), open(ctx, t, c.Node(0))
				rig.Is(t, end(ctx, c), nil)
				idle.next()
				closing.next()
				ended := time.Now()
				close(closing.propose)
				closing.failures()
				rig.Equal(t, time.Since(ended).Round(time.Second), 0)
				idle.failures()
				rig.Equal(t, time.Since(ended).Round(time.Second), 5*time.Second)
			})
		})
	}
}

func TestErrorsThatAreReadOnlyAfterShutdownAreAllThere(t *testing.T) {
	onBothChannels(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
		const sent = 300 // more than the error channel holds
		s, failed := open(ctx, t, c.Node(0)), 0
		for range sent {
			s.propose <- nil
		}
		c.Node(0).Shutdown()
		time.Sleep(time.Minute)
		for err := range s.errs {
			failed += countFailed(err)
		}
		rig.Equal(t, failed, sent)
	})
}

// sendOrEnd is the guide's remedy for a loop that can pause for any time.
func sendOrEnd(proposeCh chan<- []byte, errorCh <-chan error, change []byte, report func(error)) error {
	for {
		select {
		case proposeCh <- change:
			return nil
		case err, ok := <-errorCh:
			if !ok {
				return copycat.ErrClosed // change was not sent
			}
			report(err)
		}
	}
}

func TestSendBesideTheErrorChannelEndsAfterAnyPause(t *testing.T) {
	for name, end := range subscriptionEnds {
		t.Run(name, func(t *testing.T) {
			onBothChannels(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation, open openChannels) {
				s, failed := open(ctx, t, c.Node(0)), 0
				send := func() error {
					return sendOrEnd(s.propose, s.errs, []byte("a"), func(err error) {
						if errors.Is(err, copycat.ErrNeverCommitted) {
							failed++
						}
					})
				}
				rig.Is(t, send(), nil)
				s.next()
				rig.Is(t, end(ctx, c), nil)
				_, isOpen := s.next()
				rig.Equal(t, isOpen, false)
				rig.Is(t, send(), nil)
				time.Sleep(time.Minute)
				rig.Is(t, send(), copycat.ErrClosed)
				rig.Equal(t, failed, 1)
			})
		})
	}
}
