package publicapi

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestBacklogSharesTransactions(t *testing.T) {
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		reference, d := &tape{}, &tape{delay: 10 * time.Millisecond}
		home := rig.Must(openTape(ctx, c.Node(0), reference))(t)
		rig.Must(rig.Must(openTape(ctx, c.Node(2), batchedTape{d}))(t).Propose(ctx, []byte("a")))(t)
		c.Crash(2)
		for i := range 300 {
			rig.Must(home.Propose(ctx, fmt.Append(nil, i)))(t)
		}
		rig.Must(openTape(ctx, c.Start(2), batchedTape{d}))(t)
		rig.Equal(t, d.content(), reference.content())
		if d.transactions > 10 {
			t.Errorf("%d transactions for a backlog of 300 entries", d.transactions)
		}
	})
}

func TestConcurrentWritesShareTransactions(t *testing.T) {
	const callers, writes = 20, 10
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		secret := copycat.WithKeyring(rig.Must(copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32)))(t))
		tapes := []*tape{{delay: time.Second}, {delay: time.Second}}
		var all sync.WaitGroup
		for node, d := range tapes {
			sub := rig.Must(openTape(ctx, c.Node(node), batchedTape{d}, secret))(t)
			for caller := range callers {
				all.Go(func() {
					for i := range writes {
						time.Sleep(time.Duration(caller) * 20 * time.Millisecond) // so that each change has its own entry
						change := fmt.Sprintf("(%d %d %d)", node, caller, i)
						result, err := sub.Propose(ctx, []byte(change))
						if end, _ := result.(int); err != nil || end < len(change) || d.content()[end-len(change):end] != change {
							t.Errorf("%s has the result %v, %v", change, result, err)
						}
					}
				})
			}
		}
		all.Wait()
		time.Sleep(5 * time.Second)
		rig.Equal(t, tapes[0].content(), tapes[1].content())
		if n := tapes[0].transactions; n > 4*writes {
			t.Errorf("%d transactions for %d writes", n, 2*callers*writes)
		}
	})
}

// watchingTape also appends its session events.
type watchingTape struct{ *tape }

func (d watchingTape) OnSession(c copycat.Commit, change copycat.SessionChange) {
	d.ApplyCommit(c, [][]byte{fmt.Append(nil, c.Session, change)})
}

// timedTape appends a mark at the first entry after each change.
type timedTape struct{ *tape }

func (d timedTape) NextDeadline() time.Time {
	if data := d.content(); data != "" && data[len(data)-1] != '!' {
		return time.Unix(1, 0)
	}
	return time.Time{}
}

func (d timedTape) OnTimer(c copycat.Commit) { d.ApplyCommit(c, [][]byte{[]byte("!")}) }

type watchingBatches struct{ watchingTape }

func (d watchingBatches) ApplyCommits(batch []copycat.CommitChanges) ([]any, error) {
	return d.store(batch)
}

type timedBatches struct{ timedTape }

func (d timedBatches) ApplyCommits(batch []copycat.CommitChanges) ([]any, error) {
	return d.store(batch)
}

// A copy that lags, and so gets batches, has the same calls in the same order as one that gets each entry alone.
func TestBatchesKeepTheOrderOfCalls(t *testing.T) {
	type pair struct {
		single, batched func(*tape) copycat.StateMachine
	}
	for name, kind := range map[string]pair{
		"sessions": {
			func(d *tape) copycat.StateMachine { return watchingTape{d} },
			func(d *tape) copycat.StateMachine { return watchingBatches{watchingTape{d}} },
		},
		"timers": {
			func(d *tape) copycat.StateMachine { return timedTape{d} },
			func(d *tape) copycat.StateMachine { return timedBatches{timedTape{d}} },
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				cc, reference, lagging := c.Node(0), &tape{}, &tape{delay: time.Second}
				home := rig.Must(openTape(ctx, cc, kind.single(reference)))(t)
				behind := rig.Must(openTape(ctx, cc, kind.batched(lagging)))(t)
				for i := range 20 {
					rig.Must(home.Propose(ctx, fmt.Append(nil, i)))(t)
					if i%7 == 3 {
						rig.Is(t, rig.Must(openTape(ctx, cc, kind.single(&tape{})))(t).Unsubscribe(ctx), nil)
					}
				}
				snapshot := rig.Go(func() (bool, error) { return true, copycat.TakeSnapshot(ctx, cc, tapeID) })
				rig.Must(home.Propose(ctx, []byte("end")))(t)
				rig.Must(snapshot())(t)
				rig.Is(t, behind.ReadBarrier(ctx), nil)
				rig.Is(t, home.ReadBarrier(ctx), nil)
				rig.Equal(t, lagging.content(), reference.content())
				rig.Equal(t, rig.Must(lagging.AppliedPosition())(t), rig.Must(reference.AppliedPosition())(t))
			})
		})
	}
}

func TestBatchesUnderFaults(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		tapes := []*tape{{delay: 50 * time.Millisecond}, {delay: 200 * time.Millisecond}, {}}
		fileLocks := []chan bool{make(chan bool, 1), make(chan bool, 1), make(chan bool, 1)}
		c.InjectFaults(1, 40*time.Second, func(ctx context.Context, node int, cc copycat.CopyCat) {
			fileLocks[node] <- true
			defer func() { <-fileLocks[node] }()
			sub, err := copycat.SubscribeWith(ctx, cc, tapeID, batchedTape{tapes[node]})
			for i := 0; err == nil; i++ {
				time.Sleep(100 * time.Millisecond)
				err = sub.Send(ctx, fmt.Appendf(nil, "(%d %d)", node, i))
			}
			if sub != nil {
				_ = sub.Unsubscribe(context.WithoutCancel(ctx))
			}
		})
		reference := &tape{}
		rig.Must(openTape(ctx, c.Node(0), reference))(t)
		for node, d := range tapes {
			rig.Must(openTape(ctx, c.Node(node), batchedTape{d}))(t)
			rig.Equal(t, d.content(), reference.content())
		}
		rig.Equal(t, len(reference.content()) > 1000, true)
	})
}
