package copycattest_test

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/copycattest"
)

// digestCounter counts changes, and keeps its digest incrementally.
type digestCounter struct {
	count, digest  byte
	restoresDigest bool
}

func (c *digestCounter) Apply(_ uint64, changes [][]byte) []any {
	c.count += byte(len(changes))
	c.digest += byte(len(changes))
	return nil
}

func (c *digestCounter) Capture() (func(io.Writer) error, error) {
	data := []byte{c.count}
	return func(w io.Writer) error { _, err := w.Write(data); return err }, nil
}

func (c *digestCounter) Restore(from io.Reader) error {
	data := []byte{0}
	if _, err := io.ReadFull(from, data); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if c.count = data[0]; c.restoresDigest {
		c.digest = c.count
	}
	return nil
}

func (c *digestCounter) StateDigest() []byte { return []byte{c.digest} }

func TestCheckComparesDigests(t *testing.T) {
	check := func(restoresDigest bool) error {
		create := func() *digestCounter { return &digestCounter{restoresDigest: restoresDigest} }
		return copycattest.CheckStateMachine(create, func(c *digestCounter) any { return c.count }, []byte("a"))
	}
	if err := check(true); err != nil {
		t.Error(err)
	}
	if err := check(false); err == nil || !strings.Contains(err.Error(), "StateDigest") {
		t.Errorf("a digest that Restore leaves behind gave %v", err)
	}
}
