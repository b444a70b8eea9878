package load

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"time"
)

// Blocker is a System with a blocking call, which Plan.Blocking measures.
type Blocker interface {
	// Call proposes a payload, which then belongs to the system, and waits for the outcome.
	// Many goroutines call it at once. The context has a deadline.
	Call(ctx context.Context, node, structure int, payload []byte) error
}

// failurePause keeps callers from spinning while a system rejects every call.
const failurePause = time.Millisecond

// startCallers starts one goroutine for each outstanding proposal. They stop with the context.
func (l *Load) startCallers(ctx context.Context, sys System) error {
	blocker, ok := sys.(Blocker)
	if !ok {
		return fmt.Errorf("blocking calls: %w", ErrUnsupported)
	}
	for _, ln := range l.lanes {
		l.proposing.Go(func() {
			var callers sync.WaitGroup
			cut := slab{template: l.template, size: l.plan.Payload, most: int(ln.window)}
			for range ln.window {
				callers.Go(func() { ln.call(ctx, blocker, &cut) })
			}
			callers.Wait()
			ln.ended.Store(true)
		})
	}
	return nil
}

// call makes one call after another until the window ends. The lane's callers share cut, under the consumer's lock:
// with a slab each, their cache misses and allocations would take a tenth of the CPU time.
func (ln *lane) call(ctx context.Context, sys Blocker, cut *slab) {
	l := ln.load
	// Each caller has its own context, because callers would contend for a shared Done channel.
	ctx, cancel := context.WithTimeout(ctx, time.Duration(l.end-l.now())+2*drainTime)
	defer cancel()
	consumer := l.Consumer(ln.node, ln.structure)
	consumer.settle.Lock()
	payload := cut.next()
	consumer.settle.Unlock()
	for began := l.now(); began < l.end && ctx.Err() == nil; ln.done.Add(1) {
		binary.LittleEndian.PutUint64(payload, ln.tag|ln.sent.Add(1))
		err := sys.Call(ctx, ln.node, ln.structure, payload)
		consumer.settle.Lock()
		if payload = cut.next(); err == nil {
			began = consumer.count(began)
		}
		consumer.settle.Unlock()
		if err == nil {
			continue
		}
		if l.stopped() {
			return // already counted as unfinished
		}
		consumer.Failed(nil, err)
		time.Sleep(failurePause)
		began = l.now()
	}
}
