package copycat

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
)

func (c virtualCluster) listen(node, retain int) (*Subscription, *Feed[string], *Listener[string]) {
	c.T.Helper()
	f := NewFeed[string](retain)
	sub := c.subscribe(node, &wordList{feed: f}, WithFeed(f))
	l, err := f.Listen(c.ctx())
	c.expect(err, nil)
	return sub, f, l
}

// hear expects events, and returns the position of the last.
func (c virtualCluster) hear(l *Listener[string], want ...string) (last Position) {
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

func (c virtualCluster) hearError(l *Listener[string], want error) {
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
		c.hear(f.ListenAfter(Position{}), "a", "b", "c")
		c.hearError(restarted, context.DeadlineExceeded)

		c.expect(sub.Unsubscribe(c.ctx()), nil)
		c.hear(l, "c")
		c.hearError(l, ErrClosed)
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
		gap, ok := errors.AsType[*GapError](err)
		if !ok || !errors.Is(err, ErrLagged) {
			t.Fatalf("the slow listener got %v", err)
		}
		c.hear(slow, "d", "e")
		c.hear(f.ListenAfter(gap.Resume), "d", "e")

		c.awaitSnapshot(lead, 5)
		c.Net.Heal()
		c.propose(sub, "f")
		c.hearError(away, ErrSnapshotJump)
		c.hear(away, "f")
	})
}

func TestFeedMisuse(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		sub, used, _ := c.listen(0, 0)
		c.propose(sub, "a")
		for _, f := range []*Feed[string]{nil, {}, used} {
			_, err := SubscribeWith(c.ctx(), c.node(0), &c.id, &wordList{}, WithFeed(f))
			c.expect(err, ErrInvalidOptions)
		}
		_, err := NewFeed[string](1).Listen(c.ctx())
		c.expect(err, ErrInvalidOptions)
		c.id = c.Born(rig.Structure(2), 1, raftgroup.Options{})
		c.hearError(used.ListenAfter(c.subscribe(0, &wordList{}).Position()), ErrForeignPosition)
	})
}

// After a failed Restore, a copy may load an older snapshot and apply some changes a second time.
func TestFeedDropsRepeatedEvents(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		sub, f, l := c.listen(0, 10)
		c.propose(sub, "a", "b")
		f.ring.Skipped(c.hear(l, "a"))
		f.Publish(Commit{Position: c.hear(l, "b")}, "b")
		c.propose(sub, "c")
		c.hear(l, "c")
	})
}
