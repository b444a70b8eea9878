package publicapi

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
)

// neverDue is a SnapshotEntries that no test reaches.
const neverDue = 1000

// takeSnapshot is TakeSnapshot on an engine, whose nodes all may have a replica.
func (c virtualCluster) takeSnapshot(ctx context.Context, node int) error {
	locate := func(context.Context) ([]id.Node, error) {
		return []id.Node{c.Nodes[0].ID, c.Nodes[1].ID, c.Nodes[2].ID}, nil
	}
	_, _, err := c.Nodes[node].Host.TakeSnapshot(ctx, c.id, 0, false, locate, func(string) {})
	return err
}

func (c virtualCluster) expectSnapshots(commits uint64, nodes ...int) {
	c.T.Helper()
	for _, node := range nodes {
		if held := c.status(node).Snapshot; held.Commits != commits {
			c.T.Fatalf("node %d holds a snapshot of %d commits, want %d", node, held.Commits, commits)
		}
	}
}

// pacedList is a wordList that takes its time.
type pacedList struct {
	wordList
	apply, capture, write time.Duration
	applying              chan struct{} // each change waits for it, unless it is nil
	asked                 atomic.Int32
}

func (l *pacedList) ApplyCommit(c copycat.Commit, changes [][]byte) []any {
	if time.Sleep(l.apply); l.applying != nil {
		<-l.applying
	}
	return l.wordList.ApplyCommit(c, changes)
}

func (l *pacedList) Capture() (func(io.Writer) error, error) {
	write, err := l.wordList.Capture()
	if len(l.all()) == 0 { // the base
		return write, err
	}
	l.asked.Add(1)
	time.Sleep(l.capture)
	return func(w io.Writer) error {
		time.Sleep(l.write)
		return write(w)
	}, err
}

func TestTakeSnapshotAwaitsASlowProducer(t *testing.T) {
	for name, slow := range map[string]*pacedList{
		"apply": {apply: 4 * time.Second}, "capture": {capture: 25 * time.Second}, "write": {write: 25 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualCluster(t, neverDue, func(t *testing.T, c virtualCluster) {
				lead := c.leader()
				producer, caller, next := (lead+1)%3, (lead+2)%3, &pacedList{}
				c.subscribe(producer, slow)
				c.propose(c.subscribe(caller, next), "a", "b", "c", "d", "e", "f")
				result := make(chan error)
				go func() { result <- c.takeSnapshot(c.ctx(), caller) }()

				time.Sleep(2 * time.Second)
				c.Nodes[lead].Crash(1)
				time.Sleep(10 * time.Second)
				c.Nodes[lead].Start()
				c.expect(<-result, nil)
				c.expectSnapshots(6, 0, 1, 2)
				if slow.asked.Load() != 1 || next.asked.Load() != 0 {
					t.Errorf("the oldest subscriber was asked %d times, and the next one %d times", slow.asked.Load(), next.asked.Load())
				}
			})
		})
	}
}

// A subscriber that was stalled during the call must not serve the invitation when it continues.
func TestFailedTakeSnapshotIsNotServedLater(t *testing.T) {
	for want, patience := range map[error]time.Duration{copycat.ErrNoSnapshot: time.Minute, context.DeadlineExceeded: 3 * time.Second} {
		inVirtualCluster(t, neverDue, func(t *testing.T, c virtualCluster) {
			stalled := &pacedList{applying: make(chan struct{})}
			c.subscribe(0, stalled)
			writer := c.subscribe(1, &wordList{})
			c.propose(writer, "a")
			c.expect(writer.Unsubscribe(c.ctx()), nil)

			err := c.takeSnapshot(c.timeout(patience), 2)
			if c.expect(err, want); errors.Is(err, fault.ErrNoSubscriber) || !strings.Contains(err.Error(), c.Nodes[0].ID.String()) {
				t.Errorf("the error does not blame the stalled subscriber: %v", err)
			}
			time.Sleep(3 * time.Second)
			close(stalled.applying)
			time.Sleep(time.Minute)
			if c.expectSnapshots(0, 0, 1, 2); stalled.asked.Load() != 0 || !c.status(0).Quiet {
				t.Errorf("Capture was called %d times; quiesced: %t", stalled.asked.Load(), c.status(0).Quiet)
			}
			c.expect(c.takeSnapshot(c.ctx(), 2), nil)
			c.expectSnapshots(1, 0, 1, 2)
		})
	}
}

func TestConcurrentCallsShareOneSnapshot(t *testing.T) {
	inVirtualCluster(t, neverDue, func(t *testing.T, c virtualCluster) {
		producer := &pacedList{write: time.Second}
		c.propose(c.subscribe(0, producer), "a")
		results := make(chan error)
		for i := range 9 {
			time.AfterFunc(time.Duration(i)*200*time.Millisecond, func() { results <- c.takeSnapshot(c.ctx(), i%3) })
		}
		for range 9 {
			c.expect(<-results, nil)
		}
		if n := producer.asked.Load(); n != 1 {
			t.Errorf("%d snapshots were produced", n)
		}
	})
}

func TestTakeSnapshotPassesOverAnOutvotedCopy(t *testing.T) {
	inVirtualCluster(t, neverDue, func(t *testing.T, c virtualCluster) {
		odd, wrong := c.subscribeWrong()
		right := []*copycat.Subscription{c.subscribe((odd+1)%3, &digestList{}), c.subscribe((odd+2)%3, &digestList{})}
		c.propose(wrong, "a")
		c.expect(c.takeSnapshot(c.ctx(), odd), nil)
		c.expectSnapshots(1, 0, 1, 2)
		c.expectFresh(t, odd, "a")

		c.expect(errors.Join(right[0].Unsubscribe(c.ctx()), right[1].Unsubscribe(c.ctx())), nil)
		c.propose(wrong, "b")
		c.expect(c.takeSnapshot(c.ctx(), odd), copycat.ErrNoSnapshot)
		c.expectFresh(t, odd, "a", "b")
	})
}

// The digests arrive after the announcement, and then no right copy is left to replace the snapshot.
func TestDisputedSnapshotCoversNothing(t *testing.T) {
	inVirtualCluster(t, neverDue, func(t *testing.T, c virtualCluster) {
		odd, wrong := c.subscribeWrong()
		gate := make(chan struct{})
		c.subscribe((odd+1)%3, &failingDigestList{digestList{gate: gate}})
		c.subscribe((odd+2)%3, &failingDigestList{digestList{gate: gate}})
		c.propose(wrong, "a")
		c.expect(c.takeSnapshot(c.ctx(), odd), nil)
		close(gate)
		c.expect(c.awaitDivergence(wrong, odd), copycat.ErrDiverged)
		c.closeRounds()

		c.Nodes[odd].Crash(1)
		c.Nodes[odd].Start()
		c.expect(c.takeSnapshot(c.ctx(), odd), copycat.ErrNoSnapshot)
	})
}

// failingDigestList votes, and produces no snapshot.
type failingDigestList struct{ digestList }

func (l *failingDigestList) Capture() (func(io.Writer) error, error) {
	if len(l.all()) > 0 {
		return nil, errors.New("no snapshot today")
	}
	return l.digestList.Capture()
}

// Each durable copy stores the snapshot's position, and not only the producer.
func TestDurableResumesAfterTakeSnapshot(t *testing.T) {
	inVirtualCluster(t, neverDue, func(t *testing.T, c virtualCluster) {
		durable, producer := &durableList{}, c.subscribe(0, &wordList{})
		c.subscribe(1, durable)
		c.propose(producer, "a")
		c.expect(c.takeSnapshot(c.ctx(), 2), nil)
		c.Nodes[1].Crash(1)
		c.Nodes[1].Start()
		c.subscribe(1, durable)
		if durable.expect(t, "a"); durable.restores != 0 {
			t.Errorf("the durable copy was restored %d times", durable.restores)
		}
	})
}

// closeRounds makes calls that all copies refuse, until the digests of the first invitation are no longer kept.
func (c virtualCluster) closeRounds() {
	c.T.Helper()
	for range 3 {
		c.expect(c.takeSnapshot(c.ctx(), 0), copycat.ErrNoSnapshot)
	}
}

// slowDigestList takes 20 s to write a snapshot.
type slowDigestList struct{ digestList }

func (l *slowDigestList) Capture() (func(io.Writer) error, error) {
	write, err := l.digestList.Capture()
	if len(l.all()) == 0 { // the base
		return write, err
	}
	return func(w io.Writer) error {
		time.Sleep(20 * time.Second)
		return write(w)
	}, err
}

func TestSlowSnapshotOfAnOutvotedCopyIsDiscarded(t *testing.T) {
	for _, leaves := range []bool{false, true} {
		inVirtualCluster(t, neverDue, func(t *testing.T, c virtualCluster) {
			wrong := &slowDigestList{}
			sub := c.subscribe(0, wrong)
			wrong.add(copycat.Commit{}, "wrong")
			c.subscribe(1, &failingDigestList{})
			c.subscribe(2, &failingDigestList{})
			c.propose(sub, "a")
			if c.closeRounds(); leaves {
				c.expect(sub.Unsubscribe(c.ctx()), nil)
			}
			time.Sleep(30 * time.Second)
			c.expectFresh(t, 1, "a")
		})
	}
}
