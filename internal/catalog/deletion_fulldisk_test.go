package catalog_test

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// rigReserve is the reserve of the rig's logs.
const rigReserve = 12 << 20

// fullDisks is a structure that has filled three disks. The last one has filled long before the others, so its
// replica lacks more log than that disk has space for.
type fullDisks struct {
	*world
	structure id.Structure
	lagging   *rig.Node
	capacity  int64 // of that node
}

func fillDisksInTurn(t *testing.T) fullDisks {
	w := newWorld(t, 3, 1)
	w.c.FirstSegmentSize, w.c.BallastBytes = 64<<10, 2<<20
	w.found(3)
	rec := w.born(rig.Structure(80), api.Options{SnapshotBytes: 1 << 30})
	f := fullDisks{world: w, structure: rec.Structure, lagging: w.c.Nodes[2], capacity: 2 * rigReserve}
	for _, n := range w.c.Nodes {
		n.FS.SetCapacity(4 * rigReserve)
	}
	f.lagging.FS.SetCapacity(f.capacity)
	sub, err := w.on(0).Subscribe(api.SubscriptionConfig{Structure: rec.Structure, Machine: discarding{}})
	if err != nil {
		t.Fatal(err)
	}
	for sub.DiskFull() == nil {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		_, _ = sub.ProposeAndWait(ctx, make([]byte, 100<<10)) // it fails when the leader's disk fills
		cancel()
	}
	return f
}

// discarding is a state machine without a state.
type discarding struct{}

func (discarding) Apply(uint64, [][]byte) []any { return nil }

func (discarding) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func (discarding) Restore(io.Reader) error { return nil }

func (f fullDisks) free() int64 { return f.capacity - f.lagging.FS.Used() }

// expectDeletionFrees deletes the structure through a node.
func (f fullDisks) expectDeletionFrees(through int) {
	f.t.Helper()
	if err := f.on(through).svc.DeleteStructure(f.t.Context(), f.structure); err != nil {
		f.t.Fatal(err)
	}
	f.c.Wait(patience, "the lagging node has space again", func() bool { return f.lagging.Log.Health() == nil })
}

func TestLaggingReplicaLeavesTheReserveToTheDeletion(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, through := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			f := fillDisksInTurn(t)
			if time.Sleep(time.Minute); f.free() < rigReserve/2 {
				t.Errorf("%d bytes of the reserve are left", f.free())
			}
			f.expectDeletionFrees(through)
		})
	}
}

// While a voter is down, the lagging replica may take the whole reserve, because no deletion commits without it.
func TestDeletionFreesAnExhaustedDisk(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := fillDisksInTurn(t)
		f.stop(1)
		f.c.Wait(time.Minute, "the reserve is used up", func() bool { return f.free() < 1<<20 })
		time.Sleep(time.Minute)
		f.c.Nodes[1].Start()
		f.expectDeletionFrees(0)
	})
}
