package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// farewellLimit is how long Shutdown waits for the tasks of UntilShutdown. It covers an archiver's last round.
const farewellLimit = 4 * time.Second

// farewells holds the tasks that finish their work while the node still runs.
type farewells struct {
	skipped atomic.Bool

	mu    sync.Mutex
	begun bool
	tasks map[*farewell]bool
}

type farewell struct {
	cancel context.CancelFunc
	done   chan struct{}
	loop   Loop // zero except for a task of AddLoop
}

// UntilShutdown returns a context that ends when Shutdown begins. Shutdown then keeps the node running for a few
// seconds, or until the caller calls done, which it must do exactly once.
func (n *Node) UntilShutdown(ctx context.Context) (_ context.Context, done func()) {
	return n.farewells.add(n.Within(ctx))
}

// add admits a task whose context ends with cancel.
func (f *farewells) add(ctx context.Context, cancel context.CancelFunc) (_ context.Context, done func()) {
	return ctx, f.admit(cancel, Loop{})
}

func (f *farewells) admit(cancel context.CancelFunc, loop Loop) (done func()) {
	task := &farewell{cancel: cancel, done: make(chan struct{}), loop: loop}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.begun {
		cancel()
		return func() {}
	}
	if f.tasks == nil {
		f.tasks = map[*farewell]bool{}
	}
	f.tasks[task] = true
	return func() {
		cancel()
		close(task.done)
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.tasks, task)
	}
}

// SkipFarewells makes Shutdown end the tasks of UntilShutdown, UntilExit and AddLoop and the running call handlers
// together with the node, and transfer no leadership, as a crash would.
func (n *Node) SkipFarewells() {
	n.farewells.skipped.Store(true)
	n.farewells.abandon()
	n.loops.abandon()
}

// begin returns the tasks that are running, and admits no more.
func (f *farewells) begin() []*farewell {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.begun = true
	return slices.Collect(maps.Keys(f.tasks))
}

// abandon forgets the tasks that are running, and admits no more.
func (f *farewells) abandon() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.begun = true
	clear(f.tasks)
}

// reopen admits tasks again.
func (f *farewells) reopen() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.begun = false
}

// finish ends the tasks' contexts, and waits until they are done or the limit has passed. A concurrent call
// waits for the same tasks, and a later one does not wait again.
func (f *farewells) finish(ctx context.Context, limit time.Duration) {
	tasks := f.begin()
	defer f.abandon()
	for _, task := range tasks {
		task.cancel()
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, task := range tasks {
		select {
		case <-task.done:
		case <-ctx.Done():
			return
		}
	}
}
