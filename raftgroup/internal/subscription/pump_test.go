package subscription

import (
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// runPump starts a subscription's pump. end ends it as finish does, and returns how long it has lingered.
func runPump(s *Subscription) (end func() time.Duration) {
	p := s.proposals.pump
	go p.run()
	return func() time.Duration {
		began := time.Now()
		p.halt()
		close(s.commitsClosed)
		errs := make(chan error, errorBuffer)
		s.CloseErrors(errs, nil)
		for range errs { //nolint:revive // waits for the close
		}
		return time.Since(began)
	}
}

// TestRefusalsAreBounded: a subscription ends while a thousand senders wait at its propose channel, and
// nobody reads an error. What is refused meanwhile stays within the window, and maxLateChanges come behind.
func TestRefusalsAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const senders, window = 1000, 16
		s := unattached(api.SubscriptionConfig{Window: window * (grouplog.ProposalOverhead + 1)})
		for range senders {
			go func() { s.Propose() <- []byte("a") }()
		}
		synctest.Wait()
		close(s.proposalsEnded)
		end := runPump(s)
		synctest.Wait()
		held := func() int { return len(s.proposals.inbox) + len(s.errs.proposals) + s.proposals.pump.late.taken }
		if n := held(); n > window+1 {
			t.Errorf("%d proposals are kept, the window has room for %d", n, window)
		}
		before := held()
		end()
		if n := held() - before; n > maxLateChanges+1 {
			t.Errorf("%d more were refused after the end, want at most %d", n, maxLateChanges+1)
		}
		for sent := held(); sent < senders; sent++ {
			<-s.proposals.pump.changes
		}
	})
}

// TestRefusalKeepsNothingBack: a program sends a change and then a nil, while nobody reads
// errors and the window is full of them. The change goes all the same.
func TestRefusalKeepsNothingBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := unattached(api.SubscriptionConfig{Window: grouplog.ProposalOverhead + 1})
		defer runPump(s)()
		s.Propose() <- []byte("a")
		s.Propose() <- nil
		synctest.Wait()
		if len(s.proposals.inbox) != 1 {
			t.Errorf("%d changes are on their way, want 1", len(s.proposals.inbox))
		}
	})
}

// TestIdlePumpPinsNoProposals: a subscription proposes something large, and then nothing more.
// Once that is settled, neither the program's slice nor its copy stays in memory.
func TestIdlePumpPinsNoProposals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := unattached(api.SubscriptionConfig{})
		defer runPump(s)()
		sent := func() weak.Pointer[byte] {
			p := make([]byte, 1<<20)
			s.Propose() <- p
			return weak.Make(&p[0])
		}()
		synctest.Wait()
		copied := weak.Make(&s.proposals.inbox[0].Payload[0])
		Port{s}.TakeInbox(fixture.T0)
		if s.proposals.prop.Unsettled() != 1 {
			t.Fatalf("%d proposals are in the window, want 1", s.proposals.prop.Unsettled())
		}
		s.proposals.prop.Reconcile(1, fixture.T0, s.proposals.settle)
		runtime.GC()
		if sent.Value() != nil || copied.Value() != nil {
			t.Error("a proposal that is settled is still in memory")
		}
	})
}

func TestCopiesShareNoBytes(t *testing.T) {
	t.Parallel()
	var c chunk
	var copies [][]byte
	for size := range 2 * maxChunkedChange {
		change := make([]byte, size)
		for i := range change {
			change[i] = byte(size)
		}
		copied := c.clone(change)
		clear(change)
		copies = append(copies, copied)
	}
	for _, copied := range copies {
		_ = append(copied, 0xff) // the receiver of an error owns its change
	}
	for size, copied := range copies {
		if copied == nil || len(copied) != size || size > 0 && (copied[0] != byte(size) || copied[size-1] != byte(size)) {
			t.Fatalf("the copy of %d bytes is %v", size, copied)
		}
	}
}

func TestGuardTripsOnlyAtAPendingOverwrite(t *testing.T) {
	t.Parallel()
	type sender func([]byte) (serial uint64)
	fresh := func() []byte { return []byte("fresh") }
	for name, c := range map[string]struct {
		before func(buffer []byte, send sender, g *overwriteGuard) // the buffer is sent once more afterwards
		trips  bool
	}{
		"a constant slice":    {func(b []byte, send sender, _ *overwriteGuard) { send(b); send(b) }, false},
		"the array's rest":    {func(b []byte, send sender, _ *overwriteGuard) { send(b[:2]); b[2]++ }, false},
		"after the outcome":   {func(b []byte, send sender, g *overwriteGuard) { g.release(send(b)); b[0]++ }, false},
		"the previous":        {func(b []byte, send sender, _ *overwriteGuard) { send(b); b[0]++ }, true},
		"a capped slice":      {func(b []byte, send sender, _ *overwriteGuard) { send(b[:2:2]); b[0]++ }, true},
		"behind an empty one": {func(b []byte, send sender, _ *overwriteGuard) { send(b[:2:2]); send(b[:0]); b[0]++ }, true},
		"behind other senders": {func(b []byte, send sender, _ *overwriteGuard) {
			send(b)
			for range watchedChanges - 1 {
				send(fresh())
			}
			b[0]++
		}, true},
		"behind a settled one in its array": {func(b []byte, send sender, g *overwriteGuard) {
			first := send(b[:1])
			send(b[1:])
			send(fresh())
			g.release(first)
			b[1]++
		}, true},
		"in the slot of a settled one": {func(b []byte, send sender, g *overwriteGuard) {
			first := send(fresh())
			for range watchedChanges - 1 {
				send(fresh())
			}
			send(b)
			g.release(first)
			b[0]++
		}, true},
	} {
		var g overwriteGuard
		var err error
		send := func(change []byte) uint64 {
			var p grouplog.Proposal
			p, err = g.watch(change, append([]byte{}, change...))
			return p.Serial
		}
		buffer := []byte("buffer")
		c.before(buffer, send, &g)
		for _, change := range [][]byte{buffer, fresh()} {
			if send(change); errors.Is(err, api.ErrBufferReused) != c.trips {
				t.Errorf("%s: sending %q: %v", name, change, err)
			}
		}
	}
}

func TestUnreadLateErrorsStayInTheChannel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, errs := unattached(api.SubscriptionConfig{}), make(chan error, 1)
		go s.proposals.pump.run()
		s.proposals.shut()
		s.proposals.pump.halt()
		close(s.commitsClosed)
		s.CloseErrors(errs, nil)
		for range 3 {
			s.Propose() <- []byte("a")
		}
		time.Sleep(time.Minute)
		joined, ok := (<-errs).(interface{ Unwrap() []error })
		if _, open := <-errs; open || !ok || len(joined.Unwrap()) != 3 {
			t.Errorf("the channel has %v, want three errors as one, and then its end", joined)
		}
	})
}

func TestPumpLingersWhileTheLoopMaySend(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isShut, closes bool
		unread         int
		pace           time.Duration // at which the loop receives and sends; 0: it has stopped
		want           time.Duration
	}{
		"a deletion":                 {want: loopPatience},
		"a deletion, a stopped loop": {unread: 2, want: loopPatience},
		"a deletion, a slow loop":    {unread: 3, pace: 4 * time.Second, want: 8*time.Second + loopPatience},
		"a shutdown":                 {isShut: true, want: loopPatience},
		"a shutdown, a stopped loop": {isShut: true, unread: 2, want: loopPatience},
		"a shutdown, a long queue":   {isShut: true, unread: 8, pace: time.Second, want: 7*time.Second + loopPatience},
		"a closed channel":           {isShut: true, closes: true, unread: 2, pace: time.Second, want: 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := unattached(api.SubscriptionConfig{})
				end, loopEnded := runPump(s), make(chan struct{})
				for range c.unread {
					s.delivery.commits.ch <- []byte("a")
				}
				if c.isShut {
					s.proposals.shut()
				}
				giveUp := make(chan struct{})
				go func() {
					defer close(loopEnded)
					for c.pace > 0 && len(s.Commits()) > 0 {
						change := <-s.Commits()
						time.Sleep(c.pace)
						select {
						case s.Propose() <- change:
						case <-giveUp:
							t.Error("a send of the loop was not taken")
						}
					}
					if c.closes {
						close(s.Propose())
					}
				}()
				if got := end(); got < c.want-10*maxLingerPoll || got > c.want+10*maxLingerPoll {
					t.Errorf("the pump has lingered for %s, want %s", got, c.want)
				}
				close(giveUp)
				<-loopEnded
			})
		})
	}
}
