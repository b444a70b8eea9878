package eventlog

import (
	"runtime"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
)

// Go's allocator would round 4,097 and 32,769 bytes up the most. The test measures the process, so it is not parallel.
func TestHeapStaysWithinMaxBytes(t *testing.T) {
	long.Medium(t)
	const limit = 8 << 20
	const slack = 72<<10 + limit/500 // the first and the last chunks, and the lists of chunks
	for _, sizes := range [][]int{{0}, {100}, {4097}, {17_000}, {32_769}, {structures.MaxValueBytes - EventOverhead}, {1, 32_769, 100, 9000}} {
		m := newMachine()
		m.retention.MaxBytes = limit
		heap := rig.HeapGrowth(func() {
			for i, total := 0, 0; total < 2*limit; i++ {
				size := sizes[i%len(sizes)]
				rig.Is(t, m.append(time.Unix(1, 0), [][]byte{make([]byte, size)}).err, nil)
				total += size + EventOverhead
			}
		})
		if t.Logf("events of %v bytes take %.3f of MaxBytes", sizes, float64(heap)/limit); heap > limit+slack {
			t.Errorf("that is %d bytes too many", heap-limit)
		}
		m.retention.MaxBytes = 1000
		if heap += rig.HeapGrowth(func() { m.trim(time.Unix(1, 0)) }); heap > slack {
			t.Errorf("%d bytes are left under a limit of 1,000", heap)
		}
		runtime.KeepAlive(m)
	}
}
