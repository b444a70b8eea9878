//go:build system

package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// 4 MiB are written in more entries than a compaction leaves by itself. Node 0 leads at first, and node 3 has no vote.
func TestLaggingReaderReceivesEveryChange(t *testing.T) {
	long.Only(t)
	const changes, size = 1280, 4 << 20 / 1280
	for name, lag := range map[string]struct {
		node   int
		cutOff time.Duration // 0: the reader pauses instead
	}{
		"paused":                    {2, 0},
		"follower cut off":          {2, 20 * time.Second},
		"leader cut off":            {0, 20 * time.Second},
		"session expires":           {2, 100 * time.Second},
		"learner cut off":           {3, 20 * time.Second},
		"learner loses its replica": {3, 150 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulateCounting(t, 4, 0, func(c countingCluster) {
				c.subscribe(0, new(countingReader))
				writer, reader := c.subscribe(1, new(countingReader)), c.subscribe(lag.node, new(countingReader))
				time.Sleep(5 * time.Second)
				if lag.cutOff > 0 {
					c.Isolate(lag.node)
				} else {
					reader.pause.Store(int64(time.Minute))
				}
				writer.write(changes, size)
				c.await(45*time.Second, "a snapshot", func() bool { return c.status(1).Snapshot == changes })
				time.Sleep(lag.cutOff)
				c.Heal()
				c.await(2*time.Minute, "the reader is current", func() bool { return reader.count.Load() == changes })
				if got := reader.received.Load(); got != changes {
					c.t.Errorf("the reader has received %d of %d changes", got, changes)
				}
			})
		})
	}
}

// The follower that takes over has compacted its log without knowing how far the reader is.
func TestLaggingReaderOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 3, 0, func(c countingCluster) {
		writer, reader := c.subscribe(0, new(countingReader)), c.subscribe(2, new(countingReader))
		time.Sleep(5 * time.Second)
		c.Isolate(2)
		writer.write(30, 100<<10)
		c.await(45*time.Second, "a snapshot", func() bool { return c.status(1).Snapshot == 30 })
		time.Sleep(30 * time.Second)
		c.Crash(0)
		c.Heal()
		c.await(time.Minute, "every change", func() bool { return reader.received.Load() == 30 })
	})
}

func TestLaggingReaderTooFarBehindIsCounted(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 3, 0, func(c countingCluster) {
		writer, reader := c.subscribe(0, new(countingReader)), c.subscribe(2, new(countingReader))
		time.Sleep(5 * time.Second)
		c.Isolate(2)
		writer.write(16, 512<<10)
		time.Sleep(20 * time.Second)
		c.Heal()
		c.await(time.Minute, "the metric", func() bool {
			var metrics strings.Builder
			c.check(c.Node(2).WriteMetrics(&metrics))
			missed := 16 - reader.received.Load()
			return missed > 0 && strings.Contains(metrics.String(), fmt.Sprintln("copycat_changes_replaced_total", missed))
		})
	})
}

func TestUnreadErrorsRaiseACondition(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 1, 0, func(c countingCluster) {
		propose, _, errs, _, err := c.Node(0).SubscribeToDataStructure(countedID, new(countingReader).provide)
		c.check(err)
		oversized := make([]byte, 9<<20)
		go func() { // the last sends wait until errors are read
			for range 70 {
				propose <- oversized
			}
		}()
		raised := func() bool {
			return slices.ContainsFunc(c.Node(0).Status().Conditions, func(found copycat.Condition) bool {
				return found.Kind == copycat.ConditionUnreadErrors && errors.Is(found.Cause, copycat.ErrProposalTooLarge)
			})
		}
		c.await(10*time.Second, "the condition", raised)
		for range 70 {
			<-errs
		}
		c.await(10*time.Second, "its end", func() bool { return !raised() })
	})
}
