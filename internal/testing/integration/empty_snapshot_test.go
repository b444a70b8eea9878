//go:build system

package integration

import (
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestEmptySnapshotOfALeavingJobIsNotAdopted(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 4, 0, func(c countingCluster) {
		c.subscribe(0, new(countingReader))
		job := c.subscribe(3, &countingReader{stub: true})
		job.write(20, 100<<10)
		close(job.propose)
		c.checkStoredCount(1, 20)
	})
}

// The writers share the leader's node, so the leader asks them first. The only copy cannot answer for a while.
func TestEmptySnapshotWaitsForTheOnlyCopy(t *testing.T) {
	long.Only(t)
	for name, event := range map[string]func(c countingCluster, service *countingReader, write func()){
		"healthy": func(_ countingCluster, _ *countingReader, write func()) { write() },
		"stalled": func(_ countingCluster, service *countingReader, write func()) {
			service.pause.Store(int64(2 * time.Minute))
			write()
		},
		"cut off": func(c countingCluster, _ *countingReader, write func()) {
			defer c.Isolate(1)()
			time.Sleep(20 * time.Second)
			write()
			time.Sleep(20 * time.Second)
		},
		"session expired": func(c countingCluster, _ *countingReader, write func()) {
			defer c.Isolate(1)()
			time.Sleep(2 * time.Minute)
			write()
			time.Sleep(20 * time.Second)
		},
		"restarting": func(c countingCluster, _ *countingReader, write func()) {
			c.Stop(1)
			write()
			time.Sleep(20 * time.Second)
			c.check(c.Start(1))
			c.subscribe(1, new(countingReader))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateCounting(t, 3, 50, func(c countingCluster) {
				writer := c.subscribe(0, &countingReader{stub: true})
				c.subscribe(0, &countingReader{stub: true})
				_, err := c.Node(0).Subscribe(countedID, statelessMachine{})
				c.check(err)
				time.Sleep(time.Second)
				service := c.subscribe(1, new(countingReader))
				time.Sleep(time.Second)
				event(c, service, func() { writer.write(100, 1) })
				c.checkStoredCount(2, 100)
			})
		})
	}
}

type statelessMachine struct{}

func (statelessMachine) Apply(uint64, [][]byte) []any { return nil }
func (statelessMachine) Restore(io.Reader) error      { return nil }
func (statelessMachine) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func TestEmptySnapshotFollowsAStateThatFillsAndEmpties(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 3, 50, func(c countingCluster) {
		writer := c.subscribe(0, &countingReader{stub: true})
		c.subscribe(1, new(countingReader))
		time.Sleep(time.Second)
		for round, size := range []int{1, 0, 1} {
			writer.write(60, size)
			c.await(10*time.Second, "the next snapshot", func() bool { return c.status(2).Snapshot > uint64(60*round) })
			c.checkStoredCount(2, int64(60*size))
		}
	})
}

func TestChannelProducerIsNotThrottled(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 1, 50, func(c countingCluster) {
		producer := c.subscribe(0, &countingReader{padding: 4 << 20})
		producer.write(300, 1)
		c.await(100*time.Millisecond, "a snapshot and all changes", func() bool {
			return c.status(0).Snapshot > 0 && producer.received.Load() == 300
		})
	})
}
