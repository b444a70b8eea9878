package nodetest

import (
	"encoding/binary"
	"io"
	"sync"
)

// Counter is a state machine that adds numbers up; a result is the sum so far.
type Counter struct {
	mu  sync.Mutex
	sum uint64
}

// Apply implements copycat.StateMachine.
func (c *Counter) Apply(_ uint64, changes [][]byte) (results []any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, change := range changes {
		n, _ := binary.Uvarint(change)
		c.sum += n
		results = append(results, c.sum)
	}
	return results
}

// Capture implements copycat.StateMachine.
func (c *Counter) Capture() (func(io.Writer) error, error) {
	state := binary.AppendUvarint(nil, c.sum)
	return func(w io.Writer) error {
		_, err := w.Write(state)
		return err
	}, nil
}

// Restore implements copycat.StateMachine.
func (c *Counter) Restore(from io.Reader) error {
	state, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sum, _ = binary.Uvarint(state)
	return nil
}

// Value returns the sum.
func (c *Counter) Value() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sum
}

// Failing is a state machine that calls Fail when it gets a change, and waits.
type Failing struct {
	Counter
	Fail   func()
	GoesOn chan struct{}
}

// Apply implements copycat.StateMachine.
func (f *Failing) Apply(uint64, [][]byte) []any { f.Fail(); <-f.GoesOn; return nil }
