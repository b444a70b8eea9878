package structures_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/value"
)

// The tests in this file measure the whole process, so none is parallel.

// The digests that copies send at a snapshot are part of what each subscription tracks.
func TestHandleMemoryDoesNotGrowWithTheHandles(t *testing.T) {
	long.Medium(t)
	options := virtual.Options{Nodes: 1, Configure: func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 40 }}
	virtual.Run(t, options, func(t *testing.T, c *virtual.Cluster) {
		perHandle := func(handles int) int64 {
			open := func() *value.Counter {
				return rig.Must(value.OpenCounter(t.Context(), c.Node(0), fmt.Sprint(handles)))(t)
			}
			open()
			before := liveHeap()
			for range handles {
				rig.Must(open().Add(t.Context(), 1))(t)
			}
			time.Sleep(2 * time.Second)
			if st, _ := c.Node(0).DataStructureStatus(copycat.NamedID(fmt.Sprint(handles))); st.Snapshot == 0 {
				t.Fatal("no snapshot")
			}
			return (liveHeap() - before) / int64(handles)
		}
		few, many := perHandle(40), perHandle(200)
		if t.Logf("a handle takes %d bytes among 40, and %d among 200", few, many); many > few*5/4 {
			t.Error("it takes more among many")
		}
	})
}

func TestIdleHandlesHaveNoGoroutine(t *testing.T) {
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		goroutinesWith := func(name string, more int) int {
			for i := range more {
				rig.Must(kv.Open[int](t.Context(), c.Node(0), fmt.Sprint(name, "map", i)))(t)
				rig.Must(lock.Open(t.Context(), c.Node(0), fmt.Sprint(name, "lock", i)))(t)
				rig.Must(queue.Open[int](t.Context(), c.Node(0), fmt.Sprint(name, "queue", i)))(t)
			}
			time.Sleep(untilPaused)
			return runtime.NumGoroutine()
		}
		if few, many := goroutinesWith("few", 1), goroutinesWith("many", 10); many >= few+10 {
			t.Errorf("%d goroutines with 3 handles, and %d with 33", few, many)
		}
	})
}
