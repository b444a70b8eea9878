package hosttest_test

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// slowRestorer is a state machine with a constant state and a Restore that takes 13 s.
type slowRestorer struct{ restores atomic.Int32 }

func (*slowRestorer) Apply(uint64, [][]byte) []any { return nil }

func (*slowRestorer) Capture() (func(io.Writer) error, error) {
	return func(w io.Writer) error { _, err := io.WriteString(w, "state"); return err }, nil
}

func (m *slowRestorer) Restore(io.Reader) error {
	m.restores.Add(1)
	time.Sleep(13 * time.Second)
	return nil
}

// The group makes several snapshots during one Restore. Within the bound, it keeps the log for the
// subscriber. Beyond the bound it compacts, and reports the reloads until the subscriber catches up.
func TestLogIsRetainedForASlowRestore(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		compactionBytes uint64
		loops           bool
	}{"within the bound": {1 << 20, false}, "beyond the bound": {1 << 10, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 1, 1)
				c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail, cfg.CompactionBytes = 1, tc.compactionBytes }
				n := c.Nodes[0]
				s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 100})
				attach := func(m *slowRestorer) *raftgroup.Subscription {
					sub, err := n.Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: m, AllowEmpty: true})
					if err != nil {
						t.Fatal(err)
					}
					return sub
				}
				writer := attach(new(slowRestorer))
				write := func(d time.Duration) {
					const interval = 25 * time.Millisecond
					for range d / interval {
						if _, err := writer.ProposeAndWait(t.Context(), make([]byte, 100)); err != nil {
							t.Fatal(err)
						}
						time.Sleep(interval)
					}
				}
				write(5 * time.Second)
				var slow slowRestorer
				reader := attach(&slow)
				write(30 * time.Second)
				reloading := func() error { return n.Host.SubscriptionObstacles().Reloading[s] }
				if loads := slow.restores.Load(); loads == 0 || (loads > 1) != tc.loops || errors.Is(reloading(), api.ErrSlowConsumer) != tc.loops {
					t.Errorf("%d loads, reported: %v", loads, reloading())
				}
				c.Wait(time.Minute, "the report to clear", func() bool { return reloading() == nil })
				if _, err := reader.ProposeAndWait(t.Context(), []byte("caught up")); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
