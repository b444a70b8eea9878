package publicapi

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/feed"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

func (c virtualCluster) listen(node, retain int) (*copycat.Subscription, *copycat.Feed[string], *copycat.Listener[string]) {
	c.T.Helper()
	f := copycat.NewFeed[string](retain)
	sub := c.subscribe(node, &wordList{feed: f}, copycat.WithFeed(f))
	l, err := f.Listen(c.ctx())
	c.expect(err, nil)
	return sub, f, l
}

// hear expects events, and returns the position of the last.
func (c virtualCluster) hear(l *copycat.Listener[string], want ...string) (last copycat.Position) {
	c.T.Helper()
	for _, word := range want {
		e, err := l.Next(c.ctx())
		if err != nil || e.Value != word || e.Position.Compare(last) <= 0 {
			c.T.Fatalf("got %+v, %v after %s; want %q", e, err, last, word)
		}
		last = e.Position
	}
	return last
}

func (c virtualCluster) hearError(l *copycat.Listener[string], want error) {
	c.T.Helper()
	_, err := l.Next(c.timeout(10 * time.Second))
	c.expect(err, want)
}

func TestFeedAcrossFailoverAndRestart(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		old := c.leader()
		sub, _, l := c.listen((old+1)%3, 10)
		c.propose(sub, "a")
		c.expect(sub.Send(c.ctx(), []byte("b")), nil)
		c.Nodes[old].Crash(1)
		a := c.hear(l, "a")
		c.hear(l, "b")

		c.Nodes[old].Start()
		_, f, restarted := c.listen(old, 10)
		c.propose(sub, "c")
		c.hear(restarted, "c")
		c.hear(f.ListenAfter(a), "b", "c")
		c.hear(f.ListenAfter(copycat.Position{}), "a", "b", "c")
		c.hearError(restarted, context.DeadlineExceeded)

		c.expect(sub.Unsubscribe(c.ctx()), nil)
		c.hear(l, "c")
		c.hearError(l, copycat.ErrClosed)
	})
}

// burst commits changes, several to a log entry.
func (c virtualCluster) burst(sub *copycat.Subscription, changes ...string) {
	c.T.Helper()
	for _, change := range changes[:len(changes)-1] {
		c.expect(sub.Send(c.ctx(), []byte(change)), nil)
	}
	c.propose(sub, changes[len(changes)-1])
}

// resumesAnywhere checks that a stored position of each event of one feed resumes the other feed exactly.
func (c virtualCluster) resumesAnywhere(here, there *copycat.Feed[string], want []string) (positions []copycat.Position) {
	c.T.Helper()
	l, shared := here.ListenAfter(copycat.Position{}), false
	for i, word := range want {
		text, _ := c.hear(l, word).MarshalText()
		var stored copycat.Position
		c.expect(stored.UnmarshalText(text), nil)
		c.hear(there.ListenAfter(stored), want[i+1:]...)
		shared = shared || i > 0 && positions[i-1].Index() == stored.Index()
		positions = append(positions, stored)
	}
	if !shared {
		c.T.Fatal("no two events share a log entry")
	}
	return positions
}

func TestFeedResumesInsideAnEntry(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		sub, here, _ := c.listen(0, 100)
		_, there, _ := c.listen(1, 100)
		_, _, slow := c.listen(2, 2)
		words := strings.Split("abcdefghijklmnopqrstuvwxyz", "")
		c.burst(sub, words...)
		positions := c.resumesAnywhere(here, there, words)
		if last := positions[len(words)-1]; last != sub.Position() {
			t.Errorf("the last event is at %s, its call at %s", last, sub.Position())
		}
		time.Sleep(time.Second)
		c.hearError(slow, copycat.ErrLagged)
		c.hear(slow, "y", "z")

		inside := slices.IndexFunc(positions, func(p copycat.Position) bool { return p != raftgroup.EventPosition(p, 0) })
		_, err := copycat.SubscribeWith(c.ctx(), c.node(0), &c.id, &durableList{wordList: wordList{at: positions[inside]}})
		c.expect(err, copycat.ErrStateMachine)
	})
}

func TestTypedChangesHaveTheirOwnPositions(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		var feeds [2]*copycat.Feed[string]
		var applied [2][]copycat.Position
		var sub *copycat.Subscription
		for i := range feeds {
			feeds[i] = copycat.NewFeed[string](100)
			typed, err := copycat.TypedMachine[int, string, bool]{Apply: func(_ *int, word string, c copycat.Commit) bool {
				applied[i] = append(applied[i], c.Position)
				feeds[i].Publish(c, word+"1")
				feeds[i].Publish(c, word+"2")
				return true
			}}.Subscribe(c.ctx(), c.node(i), &c.id, copycat.WithFeed(feeds[i]))
			c.expect(err, nil)
			sub = typed.Subscription
		}
		words := strings.Split("abcdefghijklmnopqrstuvwxyz", "")
		c.burst(sub, words...)
		var events []string
		for _, word := range words {
			events = append(events, word+"1", word+"2")
		}
		c.resumesAnywhere(feeds[0], feeds[1], events)
		for i, p := range applied[1] {
			c.hear(feeds[0].ListenAfter(p), events[2*i+2:]...)
		}
	})
}

func TestFeedSignalsGaps(t *testing.T) {
	inVirtualCluster(t, 5, func(t *testing.T, c virtualCluster) {
		lead := c.leader()
		sub, f, slow := c.listen(lead, 2)
		_, _, away := c.listen((lead+1)%3, 100)
		c.isolate((lead + 1) % 3)
		c.propose(sub, "a", "b", "c", "d", "e")

		_, err := slow.Next(c.ctx())
		gap, ok := errors.AsType[*copycat.GapError](err)
		if !ok || !errors.Is(err, copycat.ErrLagged) {
			t.Fatalf("the slow listener got %v", err)
		}
		c.hear(slow, "d", "e")
		c.hear(f.ListenAfter(gap.Resume), "d", "e")

		c.awaitSnapshot(lead, 5)
		c.Net.Heal()
		c.propose(sub, "f")
		c.hearError(away, copycat.ErrSnapshotJump)
		c.hear(away, "f")
	})
}

func TestFeedMisuse(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		sub, used, _ := c.listen(0, 0)
		c.propose(sub, "a")
		for _, f := range []*copycat.Feed[string]{nil, {}, used} {
			_, err := copycat.SubscribeWith(c.ctx(), c.node(0), &c.id, &wordList{}, copycat.WithFeed(f))
			c.expect(err, copycat.ErrInvalidOptions)
		}
		_, err := copycat.NewFeed[string](1).Listen(c.ctx())
		c.expect(err, copycat.ErrInvalidOptions)
		c.id = c.Born(rig.Structure(2), 1, engine.Options{})
		c.hearError(used.ListenAfter(c.subscribe(0, &wordList{}).Position()), copycat.ErrForeignPosition)
		_, silent, _ := c.listen(0, 1)
		c.hearError(silent.ListenAfter(sub.Position()), copycat.ErrForeignPosition)
	})
}

// After a failed Restore, a copy may load an older snapshot and apply some changes a second time.
func TestFeedDropsRepeatedEvents(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		sub, f, l := c.listen(0, 10)
		c.propose(sub, "a", "b")
		privateField(f, "ring").Interface().(*feed.Ring[string]).Skipped(c.hear(l, "a"))
		f.Publish(copycat.Commit{Position: c.hear(l, "b")}, "b")
		c.propose(sub, "c")
		c.hear(l, "c")
	})
}
