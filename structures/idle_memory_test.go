package structures_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/kv"
)

// BenchmarkIdleStructure reports what an empty, quiesced structure adds to the live heap of each of three nodes.
// The nodes have real disks, because simulated ones are on the heap.
func BenchmarkIdleStructure(b *testing.B) {
	const nodes, structures = 3, 1000
	for _, kind := range []struct {
		name string
		open func(b *testing.B, cc copycat.CopyCat, name string) error
	}{
		{"channels", func(_ *testing.B, cc copycat.CopyCat, name string) error {
			_, commits, _, load, err := cc.SubscribeToDataStructure(copycat.NamedID(name), func() ([]byte, error) { return nil, nil })
			if err == nil {
				go func() {
					for range commits { // nobody writes, so only a nil can arrive
						_, _ = load()
					}
				}()
			}
			return err
		}},
		{"map", func(b *testing.B, cc copycat.CopyCat, name string) error {
			return rig.Err(kv.Open[int](b.Context(), cc, name))
		}},
		{"storage", func(b *testing.B, cc copycat.CopyCat, name string) error {
			if err := cc.CreateDataStructure(b.Context(), copycat.NamedID(name)); !errors.Is(err, copycat.ErrExists) {
				return err
			}
			return nil // another node has created it
		}},
	} {
		b.Run(kind.name, func(b *testing.B) {
			for b.Loop() {
				cluster := copycattest.StartCluster(b, nodes, func(c *copycat.Config) {
					c.Logger, c.Profile = slog.New(slog.DiscardHandler), copycat.LAN
				})
				// The first thousand also fill the nodes' caches and buffers, so only the second thousand count.
				heapWith := func(batch int) int64 {
					for _, cc := range cluster.Nodes {
						rig.Is(b, fromCallers(8, structures, func(i int) error { return kind.open(b, cc, fmt.Sprint(batch, "/", i)) }), nil)
					}
					awaitQuiesced(b, cluster.Nodes, batch*structures)
					return liveHeap()
				}
				before := heapWith(1)
				b.ReportMetric(float64(heapWith(2)-before)/(nodes*structures)/1000, "kB/replica")
			}
		})
	}
}

func awaitQuiesced(b *testing.B, nodes []copycat.CopyCat, structures int) {
	b.Helper()
	deadline := time.Now().Add(5 * time.Minute)
	for _, cc := range nodes {
		for poll := time.Tick(time.Second); ; <-poll {
			quiesced := 0
			for _, s := range cc.Status().Structures {
				if s.Quiet {
					quiesced++
				}
			}
			if quiesced >= structures {
				break
			}
			if time.Now().After(deadline) {
				b.Fatalf("%d of %d structures have quiesced", quiesced, structures)
			}
		}
	}
}
