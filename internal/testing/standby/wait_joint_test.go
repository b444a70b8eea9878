//go:build system

package standby_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// A lost voter is replaced by one behind a slow link, which is the last to leave the joint configuration.
func TestWaitOutlastsTheJointConfigurationOfFollowers(t *testing.T) {
	long.Only(t)
	for name, wait := range map[string]func(context.Context, *virtual.Cluster) error{
		"WaitHealthy": func(ctx context.Context, c *virtual.Cluster) error { return c.Node(0).WaitHealthy(ctx) },
		"copycat wait": func(ctx context.Context, c *virtual.Cluster) error {
			ctx, target := c.Operator(ctx, 0)
			h, err := nodestatus.GetHealth.Call(ctx, target, 24*time.Second)
			if err == nil && !h.Healthy {
				return errors.New("not healthy")
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			configure := func(_ int, cfg *copycat.Config) { cfg.ReplaceAfter = 10 * time.Second }
			virtual.Run(t, virtual.Options{Nodes: 4, Log: io.Discard, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				m := modelrig.Must(kv.Open[int](ctx, c.Node(0), "m"))(t)
				time.Sleep(time.Minute)
				status := func(i int) copycat.StructureStatus {
					st, _ := c.Node(i).DataStructureStatus(copycat.NamedID("m"))
					return st
				}
				var lost, spare int
				for i := 1; i < c.Len(); i++ {
					if slices.Contains(status(0).Voters, c.Node(i).Status().NodeID) {
						lost = i
					} else {
						spare = i
					}
				}
				for i := range c.Len() {
					for j := range i {
						c.SetLatency(i, j, 5*time.Millisecond)
					}
				}
				c.Crash(lost)
				time.Sleep(8 * time.Second)
				var waits sync.WaitGroup
				defer waits.Wait()
				for range 4 { // each polls at other moments
					waits.Go(func() {
						for wait(ctx, c) != nil && ctx.Err() == nil {
							time.Sleep(10 * time.Millisecond)
						}
						if st := status(spare); ctx.Err() != nil || st.Joint || !slices.Equal(st.Voters, status(0).Voters) {
							t.Errorf("joint: %t, context: %v; the new voter has the voters %v, and the leader %v", st.Joint, ctx.Err(), st.Voters, status(0).Voters)
						}
					})
					time.Sleep(260 * time.Millisecond)
				}
				for added := c.Node(spare).Status().NodeID; !slices.Contains(slices.Concat(status(0).Learners, status(0).Voters), added); {
					modelrig.Is(t, ctx.Err(), nil)
					time.Sleep(4 * time.Millisecond)
				}
				c.Degrade("a slow link", memnet.Quality{Rate: 20 << 10}, func(_, to int) bool { return to == spare })
				for i := range 150 {
					modelrig.Must(m.Put(ctx, noise(i), i))(t)
					time.Sleep(20 * time.Millisecond)
				}
			})
		})
	}
}
