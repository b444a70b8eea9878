package main

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Call implements load.Blocker. The leader waits for Apply's future. A follower
// forwards the payload and waits until its own state machine has applied it.
func (c *cluster) Call(ctx context.Context, node, structure int, payload []byte) error {
	m := c.member(node, structure)
	if m.raft.State() == raft.Leader {
		return m.raft.Apply(payload, 0).Error()
	}
	m.forwarding.Do(func() { m.forward = newForwarder(c, m, structure) })
	outcome := m.callers.add(payload)
	if err := m.forward.propose(payload); err != nil {
		return err
	}
	select {
	case err := <-outcome:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// forwardFailed reports a payload that the leader did not take.
func (m *member) forwardFailed(payload []byte) {
	if !m.callers.finish(payload, errForward) {
		m.consumer.Failed(payload, errForward)
	}
}

// callers are the blocking calls that wait on a follower.
type callers struct {
	used    atomic.Bool // spares other nodes the lock
	mu      sync.Mutex
	waiting map[uint64]chan<- error // by the payload's header
}

func (c *callers) add(payload []byte) <-chan error {
	outcome := make(chan error, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.used.Swap(true) {
		c.waiting = make(map[uint64]chan<- error)
	}
	c.waiting[binary.LittleEndian.Uint64(payload)] = outcome
	return outcome
}

// finish ends the call that waits for a payload, and reports whether there was one.
func (c *callers) finish(payload []byte, err error) bool {
	if !c.used.Load() {
		return false
	}
	header := binary.LittleEndian.Uint64(payload)
	c.mu.Lock()
	defer c.mu.Unlock()
	outcome, ok := c.waiting[header]
	if ok {
		delete(c.waiting, header)
		outcome <- err
	}
	return ok
}
