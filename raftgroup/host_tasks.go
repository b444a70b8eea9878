package raftgroup

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Tasks runs what waits beside the steps: joins, calls, transfers. The default
// is goroutines and the runtime's timers; a simulation has one thread, and
// decides who goes on.
type Tasks interface {
	// Go runs f beside the caller.
	Go(f func())
	// Await waits until done is closed (nil: never), or the context ends: then
	// it returns its error. Only tasks, and what they call, may wait.
	Await(ctx context.Context, done <-chan struct{}) error
	// Within gives a context that ends after d, or with its parent.
	Within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc)
}

// GoTasks is Tasks with goroutines and the runtime's timers. The WaitGroup counts what was
// started, for whoever has to wait for it.
type GoTasks struct{ *sync.WaitGroup }

// Await implements Tasks.
func (GoTasks) Await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	default: // what has happened counts before the context does
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Within implements Tasks.
func (GoTasks) Within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d)
}

// sleep waits, unless ctx ends: then it says why.
func (h *Host) sleep(ctx context.Context, d time.Duration) error {
	within, cancel := h.tasks.Within(ctx, d)
	defer cancel()
	_ = h.tasks.Await(within, nil)
	return context.Cause(ctx)
}

// promise is a result that somebody waits for.
type promise[T any] struct {
	once sync.Once
	done chan struct{}
	v    T
	err  error
}

func newPromise[T any]() *promise[T] { return &promise[T]{done: make(chan struct{})} }

// resolve gives the result; only the first one counts.
func (p *promise[T]) resolve(v T, err error) {
	p.once.Do(func() {
		p.v, p.err = v, err
		close(p.done)
	})
}

// await waits for the result.
func (p *promise[T]) await(ctx context.Context, t Tasks) (T, error) {
	if err := t.Await(ctx, p.done); err != nil {
		var zero T
		return zero, fmt.Errorf("no answer: %w", err)
	}
	return p.v, p.err
}

// spawn runs f as a task, unless the host closes: Close waits for what was
// begun before.
func (h *Host) spawn(f func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return false
	}
	h.tasks.Go(f)
	return true
}

const (
	// transferWorkers is how many snapshots this node fetches at once for replicas that
	// it has; maxJoins bounds those for new replicas. One transfer can fill a link, but
	// those that take hours must not keep the others out.
	transferWorkers = 16
	// fileWorkers is how many groups have snapshot files removed at once.
	fileWorkers = 2
	// callWorkers is how many calls wait for their answers at once, each for
	// Config.CallTimeout at most. Inquiries and questions have as many workers of their own.
	callWorkers = 8
)

// jobs is what must not run in a step because it waits for a disk or a peer.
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
type jobs struct {
	transfers, files, calls, inquiries, questions *jobQueue
}

func newJobs() jobs {
	return jobs{transfers: newJobQueue(), files: newJobQueue(), calls: newJobQueue(), inquiries: newJobQueue(), questions: newJobQueue()}
}

func (j jobs) all() []*jobQueue {
	return []*jobQueue{j.transfers, j.files, j.calls, j.inquiries, j.questions}
}

func (j jobs) start() {
	j.transfers.start(transferWorkers)
	j.files.start(fileWorkers)
	j.calls.start(callWorkers)
	j.inquiries.start(callWorkers)
	j.questions.start(callWorkers)
}

// stop ends the workers after their present jobs; what waits is dropped.
func (j jobs) stop() {
	for _, q := range j.all() {
		q.close()
	}
	for _, q := range j.all() {
		q.pool.Wait()
	}
}

// runOne runs one job that waits, on the calling goroutine; false: none does.
func (j jobs) runOne() bool {
	return slices.ContainsFunc(j.all(), func(q *jobQueue) bool { return q.runOne(false) })
}

// waiting reports whether a job waits.
func (j jobs) waiting() bool {
	return slices.ContainsFunc(j.all(), func(q *jobQueue) bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(q.jobs) > 0
	})
}

// jobQueue is a line of jobs and the workers that run them.
type jobQueue struct {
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

func newJobQueue() *jobQueue {
	q := &jobQueue{keys: make(map[any]struct{})}
	q.wake = sync.NewCond(&q.mu)
	return q
}

func (q *jobQueue) start(workers int) {
	for range workers {
		q.pool.Go(func() {
			for q.runOne(true) {
			}
		})
	}
}

// add queues a job.
func (q *jobQueue) add(run func()) { q.put(job{run: run}) }

// addOnce queues a job unless one with that key waits. One that runs may have
// seen less than the new one would.
func (q *jobQueue) addOnce(key any, run func()) { q.put(job{run: run, key: key}) }

// addAlone queues a job unless one with that key waits or runs.
func (q *jobQueue) addAlone(key any, run func()) { q.put(job{run: run, key: key, hold: true}) }

func (q *jobQueue) put(j job) {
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
func (q *jobQueue) runOne(wait bool) bool {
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
func (q *jobQueue) close() {
	q.mu.Lock()
	q.closed, q.jobs = true, nil
	q.mu.Unlock()
	q.wake.Broadcast()
}
