//go:build system

package integration

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// whyNotCompacted returns the cause of a node's condition log_not_compacted, or "".
func (c countingCluster) whyNotCompacted(node int) string {
	conditions := c.Node(node).Status().Conditions
	i := slices.IndexFunc(conditions, func(found copycat.Condition) bool { return found.Kind == copycat.ConditionLogNotCompacted })
	if i < 0 {
		return ""
	}
	return conditions[i].Cause.Error()
}

func (c countingCluster) awaitSnapshotOf(commits uint64, limit time.Duration) {
	c.t.Helper()
	c.await(limit, "a snapshot", func() bool { return c.status(0).Snapshot >= commits })
}

func TestEmptySnapshotWaitsForADeploy(t *testing.T) {
	long.Only(t)
	for name, before := range map[string]func(countingCluster, *countingReader) int64{
		"no snapshot": func(countingCluster, *countingReader) int64 { return 0 },
		"a snapshot with bytes": func(c countingCluster, writer *countingReader) int64 {
			writer.write(60, 1)
			c.awaitSnapshotOf(50, time.Minute)
			return 60
		},
		"an empty snapshot": func(c countingCluster, writer *countingReader) int64 {
			writer.write(60, 0)
			c.awaitSnapshotOf(50, time.Minute)
			return 0
		},
	} {
		for stop, orderly := range map[string]bool{"unsubscribes": true, "crashes": false} {
			t.Run(name+"/"+stop, func(t *testing.T) {
				simulateCounting(t, 3, 50, func(c countingCluster) {
					service, writer := c.subscribe(1, new(countingReader)), c.subscribe(0, &countingReader{stub: true})
					time.Sleep(time.Second)
					count := before(c, writer)
					if orderly {
						close(service.propose)
						time.Sleep(5 * time.Second)
					}
					c.Crash(1)
					last := c.status(0).Snapshot
					writer.write(100, 120<<10)
					if time.Sleep(10 * time.Minute); c.status(0).Snapshot != last {
						c.t.Fatal("an empty snapshot has replaced the log")
					}
					c.check(c.Start(1))
					c.subscribe(1, new(countingReader))
					c.awaitSnapshotOf(last+1, time.Minute)
					c.checkStoredCount(2, count+100)
				})
			})
		}
	}
}

func TestEmptySnapshotWaitsForACopyThatWasSilentForAnHour(t *testing.T) {
	long.Only(t)
	simulateCounting(t, 3, 50, func(c countingCluster) {
		service, writer := c.subscribe(1, new(countingReader)), c.subscribe(0, &countingReader{stub: true})
		time.Sleep(time.Second)
		writer.write(60, 1)
		c.awaitSnapshotOf(50, time.Minute)
		service.pause.Store(int64(2 * time.Hour))
		writer.write(100, 1)
		time.Sleep(65 * time.Minute)
		c.Crash(1)
		time.Sleep(20 * time.Minute)
		c.check(c.Start(1))
		c.subscribe(1, new(countingReader))
		c.awaitSnapshotOf(100, time.Minute)
		c.checkStoredCount(2, 160)
	})
}

func TestEmptySnapshotFollowsBytesAfterAnHour(t *testing.T) {
	long.Only(t)
	simulateCounting(t, 1, 50, func(c countingCluster) {
		based := new(countingReader)
		based.count.Store(7)
		c.subscribe(0, based)
		time.Sleep(time.Second)
		close(based.propose)
		time.Sleep(2 * time.Hour) // only the base tells of it now

		c.subscribe(0, &countingReader{stub: true}).write(250, 1)
		for range 5 {
			time.Sleep(10 * time.Minute)
			job := c.subscribe(0, &countingReader{stub: true})
			time.Sleep(time.Second)
			close(job.propose) // its exit does not renew the hour
		}
		if why := c.whyNotCompacted(0); c.status(0).Snapshot > 0 || !strings.Contains(why, "empty snapshot is held back") {
			c.t.Fatalf("after 50 minutes the snapshot has %d changes, and the condition says %q", c.status(0).Snapshot, why)
		}
		c.awaitSnapshotOf(1, 11*time.Minute)
		c.await(time.Minute, "the condition clears", func() bool { return c.whyNotCompacted(0) == "" })
	})
}

func TestEmptySnapshotOfAStreamWaitsForAnHourAtMost(t *testing.T) {
	long.Only(t)
	for name, event := range map[string]func(countingCluster){
		"a job has ended": func(c countingCluster) {
			c.subscribe(3, &countingReader{stub: true}).write(1, 1)
			time.Sleep(3 * time.Second)
			c.Stop(3)
		},
		"restored": func(c countingCluster) { // no announcement in its log says that the snapshot is empty
			var backup bytes.Buffer
			_, err := copycat.Backup(c.t.Context(), c.Node(0), &backup, copycat.BackupOptions{})
			c.check(err)
			_, err = copycat.ReplaceStructure(c.t.Context(), c.Node(0), &backup, countedID, copycat.RestoreOptions{})
			c.check(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateCounting(t, 4, 50, func(c countingCluster) {
				c.subscribe(0, &countingReader{stub: true}).write(60, 1)
				c.awaitSnapshotOf(50, time.Minute)
				event(c)
				time.Sleep(10 * time.Second)
				writer := c.subscribe(0, &countingReader{stub: true})
				writer.write(9, 1<<20)
				writer.write(50, 1)
				c.awaitSnapshotOf(61, 61*time.Minute)
			})
		})
	}
}

func TestEmptySnapshotIgnoresWritersWithoutAProvider(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 1, 50, func(c countingCluster) {
		writer, err := copycat.SubscribeToDataStructureWith(c.t.Context(), c.Node(0), countedID, nil)
		c.check(err)
		(&countingReader{propose: writer.Proposals()}).write(199, 1)
		if time.Sleep(15 * time.Second); c.whyNotCompacted(0) != "" {
			c.t.Fatal("a short log raises the condition")
		}
		c.check(writer.Propose(c.t.Context(), []byte{1}))
		c.await(20*time.Second, "the condition", func() bool { return strings.Contains(c.whyNotCompacted(0), "no subscriber with a copy") })

		c.check(writer.Unsubscribe(c.t.Context()))
		c.subscribe(0, &countingReader{stub: true})
		c.awaitSnapshotOf(200, 10*time.Second)
	})
}
