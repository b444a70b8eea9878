package hosttest_test

import (
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const mostMakes = 16

// stuckWriter is a state machine whose snapshots, if they are among the first ones, are not written before release is closed.
type stuckWriter struct {
	applied, captured *atomic.Int32
	release           chan struct{}
}

func (m stuckWriter) Apply(uint64, [][]byte) []any { m.applied.Store(1); return nil }
func (stuckWriter) Restore(io.Reader) error        { return nil }

func (m stuckWriter) Capture() (func(io.Writer) error, error) {
	if m.applied.Load() == 0 {
		return func(io.Writer) error { return nil }, nil // of the base
	}
	if m.captured.Add(1) > mostMakes {
		return func(io.Writer) error { return nil }, nil
	}
	return func(io.Writer) error { <-m.release; return nil }, nil
}

// TestManySnapshotsAreDueAtOnce: a node makes a few at a time. Those that hang keep the others waiting for
// two minutes, and no longer.
func TestManySnapshotsAreDueAtOnce(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const groups = 50
		c := rig.New(t, 1, 1)
		var captured atomic.Int32
		release := make(chan struct{})
		defer close(release)
		for i := range groups {
			s := c.Born(rig.Structure(uint64(i+1)), 1, api.Options{SnapshotEntries: 1})
			sub, err := c.Nodes[0].Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: stuckWriter{new(atomic.Int32), &captured, release}})
			if err != nil {
				t.Fatal(err)
			}
			if err := sub.Send(t.Context(), []byte("x")); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute) // nothing more is to happen
		if n := captured.Load(); n != mostMakes {
			t.Errorf("%d snapshots are made at once, want %d", n, mostMakes)
		}
		c.Wait(90*time.Second, "the others", func() bool { return captured.Load() == groups })
	})
}
