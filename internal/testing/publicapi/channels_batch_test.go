package publicapi

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// takeWaiting confirms all that is in the commit channel, and returns how many changes that was.
func (c *textCopy) takeWaiting() int {
	time.Sleep(time.Second)
	n := len(c.Commits())
	for range n {
		c.take(<-c.Commits())
	}
	return n
}

func backlogOf(cc copycat.CopyCat) uint64 {
	time.Sleep(time.Second)
	st, _ := cc.DataStructureStatus(textID)
	return st.Backlog
}

func TestChannelsBatchWhatIsWaiting(t *testing.T) {
	for name, tc := range map[string]struct {
		changes, size int
		batches       []int
	}{
		"few":   {5, 1, []int{5}},
		"many":  {300, 1, []int{256, 44}},
		"large": {3, 400 << 10, []int{2, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				a, writer := rig.Must(openText(ctx, c.Node(0)))(t), openWriter(ctx, t, c.Node(0))
				spell(ctx, t, writer, ">")
				rig.Eventually(t, func() bool { return len(a.Commits()) == 1 }) // a batch does not wait to be filled
				for range tc.changes {
					rig.Is(t, writer.Propose(ctx, make([]byte, tc.size)), nil) // each is a log entry
				}
				rig.Equal(t, a.takeWaiting(), 1)
				for _, want := range tc.batches {
					rig.Is(t, a.ReadBarrier(forASecond(t)), context.DeadlineExceeded)
					rig.Equal(t, a.takeWaiting(), want)
				}
				rig.Equal(t, len(a.current(ctx, t)), 1+tc.changes*tc.size)
			}, func(cfg *copycat.Config) { cfg.SnapshotBytes = 1 << 30 })
		})
	}
}

// One batch has the change "b", the proposed "c", and "d".
func TestChannelsProposeWaitsOnlyForItsOwnChange(t *testing.T) {
	for name, inOrder := range map[string]bool{"one loop": true, "workers": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				a, writer := rig.Must(openText(ctx, c.Node(0)))(t), openWriter(ctx, t, c.Node(0))
				spell(ctx, t, writer, "a")
				first, proposed := <-a.Commits(), make(chan error, 1)
				hasReturned := func() bool { time.Sleep(time.Second); return len(proposed) > 0 }
				spell(ctx, t, writer, "b")
				go func() { proposed <- a.Propose(ctx, []byte("c")) }()
				time.Sleep(time.Second)
				spell(ctx, t, writer, "d")
				a.take(first)
				a.take(<-a.Commits())
				rig.Equal(t, hasReturned(), false)
				own := <-a.Commits()
				if !inOrder { // two of three confirmations say nothing of "c"
					a.take(<-a.Commits())
					rig.Equal(t, hasReturned(), false)
				}
				a.take(own)
				rig.Equal(t, hasReturned(), true)
				rig.Is(t, <-proposed, nil)
			})
		})
	}
}

func TestSteadyReaderOfALongBatchIsNotStalled(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		a := rig.Must(openText(ctx, c.Node(0)))(t)
		spell(ctx, t, openWriter(ctx, t, c.Node(0)), alphabet)
		go a.loop(5 * time.Second)
		rig.Equal(t, a.current(ctx, t), alphabet)
		rig.Equal(t, len(a.Errors()), 0)
	})
}

func TestBacklogShowsInStatusAndMetrics(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		cc := c.Node(0)
		a, writer := rig.Must(openText(ctx, cc))(t), openWriter(ctx, t, cc)
		_, plain, _, _, err := cc.SubscribeToDataStructure(textID, func() ([]byte, error) { return nil, nil })
		rig.Is(t, err, nil)
		spell(ctx, t, writer, alphabet)
		rig.Equal(t, backlogOf(cc), 26)
		var metrics strings.Builder
		rig.Is(t, cc.WriteMetrics(&metrics), nil)
		rig.Equal(t, strings.Contains(metrics.String(), fmt.Sprintf("copycat_structure_backlog{structure=%q} 26\n", textID)), true)

		for range 20 {
			<-plain
		}
		rig.Equal(t, backlogOf(cc), 26)
		go a.loop(0)
		rig.Equal(t, backlogOf(cc), 6)
		time.Sleep(time.Minute) // the group quiesces
		for range 6 {
			<-plain
		}
		rig.Equal(t, backlogOf(cc), 0)
	})
}

func TestSlowConsumerNamesAWaitingCall(t *testing.T) {
	for name, call := range map[string]func(context.Context, *textCopy) error{
		"none":        func(context.Context, *textCopy) error { return nil },
		"Propose":     func(ctx context.Context, a *textCopy) error { return a.Propose(ctx, []byte("b")) },
		"ReadBarrier": func(ctx context.Context, a *textCopy) error { return a.ReadBarrier(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				a := rig.Must(openText(ctx, c.Node(0)))(t)
				spell(ctx, t, openWriter(ctx, t, c.Node(0)), "a")
				change, called := <-a.Commits(), make(chan error, 1)
				go func() { called <- call(ctx, a) }()
				err := nextError(ctx, a.Channels)
				rig.Is(t, err, copycat.ErrSlowConsumer)
				rig.Equal(t, strings.Contains(err.Error(), "Propose or ReadBarrier is waiting"), name != "none")
				a.take(change)
				go a.loop(0)
				rig.Is(t, <-called, nil)
			})
		})
	}
}
