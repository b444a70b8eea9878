package sched

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/id"
)

// TestOneKindOfWaitingDoesNotHoldUpAnother: with every worker of one kind busy
// for good, jobs of the others run.
func TestOneKindOfWaitingDoesNotHoldUpAnother(t *testing.T) {
	t.Parallel()
	kinds := []func(Jobs) *JobQueue{
		func(j Jobs) *JobQueue { return j.Transfers },
		func(j Jobs) *JobQueue { return j.Files },
		func(j Jobs) *JobQueue { return j.Calls },
		func(j Jobs) *JobQueue { return j.Questions },
	}
	for stuck := range kinds {
		synctest.Test(t, func(t *testing.T) {
			j := NewJobs()
			j.Start()
			over := make(chan struct{})
			for range 100 {
				kinds[stuck](j).Add(func() { <-over })
			}
			for i, kind := range kinds {
				if i != stuck {
					done := make(chan struct{})
					kind(j).Add(func() { close(done) })
					<-done // a deadlock fails the bubble
				}
			}
			close(over)
			j.Stop()
		})
	}
}

// TestOneCallForEachNodeAndStructure: while a node is being asked to host a
// replica of a structure, it is not asked again; another node, or for another
// structure, is.
func TestOneCallForEachNodeAndStructure(t *testing.T) {
	t.Parallel()
	q := newJobQueue()
	ran := 0
	ask := func(node, structure byte) {
		q.AddAlone(callKey{id.Node{node}, id.Structure{structure}}, func() { ran++ })
	}
	run := func(want int) {
		t.Helper()
		for ran = 0; q.runOne(false); {
		}
		if ran != want {
			t.Fatalf("%d calls, want %d", ran, want)
		}
	}
	ask(1, 1)
	ask(1, 1)
	ask(1, 2)
	ask(2, 1)
	run(3)
	ask(1, 1)
	run(1)
	q.AddAlone(callKey{id.Node{1}, id.Structure{1}}, func() { ask(1, 1) }) // while it is being asked
	run(0)
}

// TestOneRemovalOfFilesWaits: a removal that has begun may not know of what came
// since, so another one is let in behind it, and not two.
func TestOneRemovalOfFilesWaits(t *testing.T) {
	t.Parallel()
	q := newJobQueue()
	g := "a group"
	var ran []int
	q.AddOnce(g, func() {
		ran = append(ran, 1)
		q.AddOnce(g, func() { ran = append(ran, 3) })
		q.AddOnce(g, func() { ran = append(ran, 4) })
	})
	q.AddOnce(g, func() { ran = append(ran, 2) })
	for q.runOne(false) {
	}
	if !slices.Equal(ran, []int{1, 3}) {
		t.Fatalf("ran %d", ran)
	}
}

// TestStoppedJobsAreDropped: stop waits for what runs, and for nothing else.
func TestStoppedJobsAreDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := NewJobs()
		j.Start()
		over := make(chan struct{})
		var mu sync.Mutex
		ran := 0
		for range 100 {
			j.Transfers.Add(func() { <-over; mu.Lock(); ran++; mu.Unlock() })
		}
		synctest.Wait()
		stopped := make(chan struct{})
		go func() { j.Stop(); close(stopped) }()
		synctest.Wait()
		select {
		case <-stopped:
			t.Error("stop did not wait for the jobs that run")
		default:
		}
		close(over)
		<-stopped
		j.Transfers.Add(func() { t.Error("a job runs after the end") })
		if ran != TransferWorkers {
			t.Errorf("%d jobs ran, %d workers", ran, TransferWorkers)
		}
	})
}

// callKey names a call to a node about a structure.
type callKey struct {
	node      id.Node
	structure id.Structure
}
