package archive_test

import (
	"context"
	"errors"
	"flag"
	"io"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
)

var largeMiB = flag.Int64("archive.mib", 192, "size of the structure in TestLargeStructureStreams")

// register keeps only the last value that was written.
type register = copycat.Typed[string, string, bool]

func (r *rig) register(name string) *register {
	r.t.Helper()
	reg, err := copycat.TypedMachine[string, string, bool]{
		Apply: func(state *string, value string, _ copycat.Commit) bool { *state = value; return true },
	}.Subscribe(r.t.Context(), r.Node(0), copycat.NamedID(name))
	r.must(err)
	return reg
}

// churn writes so many bytes, in values of one size.
func (r *rig) churn(reg *register, bytes, size int) {
	r.t.Helper()
	for value := strings.Repeat("x", size); bytes > 0; bytes -= size {
		_, err := reg.Propose(r.t.Context(), value)
		r.must(err)
	}
}

// The cost of restoring a moment depends on where it lies between two bases and two checkpoints. So this compares
// the costliest moments of two equally long periods.
func TestRestoreCostDoesNotGrowWithHistory(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		const period = 600 // rounds
		reg := r.register("orders")
		r.archive(archive.Options{Interval: 50 * time.Millisecond})
		write := func(rounds int) {
			for range rounds {
				r.churn(reg, 2<<10, 2<<10)
				time.Sleep(50 * time.Millisecond)
			}
		}
		cost := func() (requests, bytes int64) {
			var count atomic.Int64
			r.store.SetHook(func(_ context.Context, op memstore.Op, _ string, do func() error) error {
				if op == memstore.Read {
					count.Add(1)
				}
				return do()
			})
			for ago := 25 * second; ago > 0; ago -= 2 * second {
				count.Store(0)
				size := r.verify(time.Now().Add(-ago)).Bytes
				requests, bytes = max(requests, count.Load()), max(bytes, size)
			}
			return requests, bytes
		}
		write(period)
		requests, bytes := cost()
		write(9 * period)
		laterRequests, laterBytes := cost()
		t.Logf("%d reads for %d bytes, and after ten times the history %d for %d", requests, bytes, laterRequests, laterBytes)
		if laterRequests > 2*requests || laterBytes > 2*bytes {
			t.Error("that is more than twice as much")
		}
	})
}

// extraHeap returns by how much f raises the heap at its peak. The collector runs often meanwhile: at its default pace,
// a cycle that a busy machine delays doubles the garbage, and that would hide what f itself holds.
func extraHeap(f func()) int64 {
	defer debug.SetGCPercent(debug.SetGCPercent(10))
	read := func() int64 {
		sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		metrics.Read(sample)
		return int64(sample[0].Value.Uint64())
	}
	runtime.GC()
	before, peak, done := read(), int64(0), make(chan struct{})
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for {
			select {
			case <-time.After(2 * time.Millisecond):
				peak = max(peak, read())
			case <-done:
				return
			}
		}
	})
	f()
	close(done)
	sampler.Wait()
	return peak - before
}

// It is not parallel, because it measures the process's heap.
func TestLargeStructureStreams(t *testing.T) {
	long.Only(t)
	r, cc, store, size := &rig{t: t}, localNode(t, t.TempDir()), archive.Dir(t.TempDir()), *largeMiB<<20
	r.must(copycat.CreateFromSnapshot(t.Context(), cc, copycat.NamedID("large"), io.LimitReader(rand.NewChaCha8([32]byte{}), size), size))
	archiving := extraHeap(func() { archiveUntil(t, cc, store, archive.Options{})() })
	cc.Shutdown()
	restoring := extraHeap(func() {
		in, err := archive.Open(t.Context(), store, archive.Point{})
		r.must(err)
		info, err := copycat.Restore(t.Context(), in, t.TempDir(), copycat.RestoreOptions{})
		r.must(errors.Join(err, in.Close()))
		if info.Bytes < size {
			t.Errorf("restored %d bytes", info.Bytes)
		}
	})
	t.Logf("%d MiB take %d MB of extra heap to archive, and %d MB to restore", *largeMiB, archiving/1e6, restoring/1e6)
	if max(archiving, restoring) > 128e6 {
		t.Error("that is more than 128 MB")
	}
}
