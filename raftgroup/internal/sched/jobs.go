package sched

import (
	"slices"
	"sync"
)

const (
	// TransferWorkers is how many snapshots this node fetches at once for replicas that
	// it has; maxJoins bounds those for new replicas. One transfer can fill a link, but
	// those that take hours must not keep the others out.
	TransferWorkers = 16
	// fileWorkers is how many groups have snapshot files removed at once.
	fileWorkers = 2
	// callWorkers is how many calls wait for their answers at once, each for
	// Config.CallTimeout at most. Inquiries and questions have as many workers of their own.
	callWorkers = 8
)

// Jobs is what must not run in a step because it waits for a disk or a peer.
// Each kind of waiting has a queue and workers of its own: transfers, which may
// take hours, must keep neither a file's removal nor a call of a second waiting,
// and calls to nodes that do not answer must not keep transfers out. Calls are those
// of leaders, who heal their groups. Inquiries are those of leaders who miss a replica:
// one node whose disk has failed is asked for thousands, again and again. Questions are those
// of replicas that may not be wanted any more: after the loss of many nodes they are many,
// and nobody answers.
//
// What bounds the queues: a group has two transfers at most (one wanted, one
// offered, see fetchSnapshot), one removal of old files that has not begun, one call
// to each node that it asks to host a replica, one inquiry for each member, and one question.
type Jobs struct {
	Transfers, Files, Calls, Inquiries, Questions *JobQueue
}

// NewJobs returns empty queues without workers.
func NewJobs() Jobs {
	return Jobs{Transfers: newJobQueue(), Files: newJobQueue(), Calls: newJobQueue(), Inquiries: newJobQueue(), Questions: newJobQueue()}
}

func (j Jobs) all() []*JobQueue {
	return []*JobQueue{j.Transfers, j.Files, j.Calls, j.Inquiries, j.Questions}
}

// Start starts the workers.
func (j Jobs) Start() {
	j.Transfers.start(TransferWorkers)
	j.Files.start(fileWorkers)
	j.Calls.start(callWorkers)
	j.Inquiries.start(callWorkers)
	j.Questions.start(callWorkers)
}

// Stop ends the workers after their present jobs; what waits is dropped.
func (j Jobs) Stop() {
	for _, q := range j.all() {
		q.close()
	}
	for _, q := range j.all() {
		q.pool.Wait()
	}
}

// RunOne runs one job that waits, on the calling goroutine; false: none does.
func (j Jobs) RunOne() bool {
	return slices.ContainsFunc(j.all(), func(q *JobQueue) bool { return q.runOne(false) })
}

// Waiting reports whether a job waits.
func (j Jobs) Waiting() bool {
	return slices.ContainsFunc(j.all(), func(q *JobQueue) bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(q.jobs) > 0
	})
}

// JobQueue is a line of jobs and the workers that run them.
type JobQueue struct {
	mu     sync.Mutex
	wake   *sync.Cond
	jobs   []job
	keys   map[any]struct{}
	closed bool
	pool   sync.WaitGroup
}

// job is one job; key, if not nil, is what it is known by.
type job struct {
	run  func()
	key  any
	hold bool // the key is taken until the job has ended, not until it begins
}

func newJobQueue() *JobQueue {
	q := &JobQueue{keys: make(map[any]struct{})}
	q.wake = sync.NewCond(&q.mu)
	return q
}

func (q *JobQueue) start(workers int) {
	for range workers {
		q.pool.Go(func() {
			for q.runOne(true) {
			}
		})
	}
}

// Add queues a job.
func (q *JobQueue) Add(run func()) { q.put(job{run: run}) }

// AddOnce queues a job unless one with that key waits. One that runs may have
// seen less than the new one would.
func (q *JobQueue) AddOnce(key any, run func()) { q.put(job{run: run, key: key}) }

// AddAlone queues a job unless one with that key waits or runs.
func (q *JobQueue) AddAlone(key any, run func()) { q.put(job{run: run, key: key, hold: true}) }

func (q *JobQueue) put(j job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	if j.key != nil {
		if _, there := q.keys[j.key]; there {
			return
		}
		q.keys[j.key] = struct{}{}
	}
	q.jobs = append(q.jobs, j)
	q.wake.Signal()
}

// runOne runs the first job; without one it waits, or reports false. It reports
// false when the queue is closed.
func (q *JobQueue) runOne(wait bool) bool {
	q.mu.Lock()
	for len(q.jobs) == 0 && wait && !q.closed {
		q.wake.Wait()
	}
	if len(q.jobs) == 0 || q.closed {
		q.mu.Unlock()
		return false
	}
	j := q.jobs[0]
	q.jobs[0] = job{}
	q.jobs = q.jobs[1:]
	if !j.hold {
		delete(q.keys, j.key)
	}
	q.mu.Unlock()
	j.run()
	if j.hold {
		q.mu.Lock()
		delete(q.keys, j.key)
		q.mu.Unlock()
	}
	return true
}

// close drops what waits, and has the workers end after their present job.
func (q *JobQueue) close() {
	q.mu.Lock()
	q.closed, q.jobs = true, nil
	q.mu.Unlock()
	q.wake.Broadcast()
}
