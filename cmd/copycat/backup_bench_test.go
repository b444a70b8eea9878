package main

import (
	"flag"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

var backupMiB = flag.Int64("backup-mib", 64, "size of the structure in BenchmarkBackup")

const calmPeriod = 2 * time.Second

// noise is a state machine whose snapshot has size incompressible bytes.
type noise struct {
	stateless
	size atomic.Int64
}

func (n *noise) Capture() (func(io.Writer) error, error) {
	size := n.size.Load()
	return func(w io.Writer) error {
		_, err := io.CopyN(w, rand.NewChaCha8([32]byte{}), size)
		return err
	}, nil
}

// BenchmarkBackup runs copycat backup against three nodes in this process, while another structure commits
// about 1,000 changes a second. The data is on another node than the one that is asked, as a snapshot or
// as a log. Each iteration is a backup between two undisturbed periods, and the ratio is the median over the
// iterations, because a disk's p99 drifts. The heap figures are peaks of the whole process, garbage included.
func BenchmarkBackup(b *testing.B) {
	for _, shape := range []string{"snapshot", "log"} {
		b.Run(shape, func(b *testing.B) {
			nodes := copycattest.StartCluster(b, 3, func(c *copycat.Config) {
				c.Logger, c.SnapshotBytes = nil, 1<<40
			}).Nodes
			fillNoise(b, nodes[1], shape == "snapshot")
			load, err := nodes[0].Subscribe(copycat.NamedID("load"), stateless{})
			noError(b, err)
			noError(b, load.ReadBarrier(b.Context()), nodes[0].WaitHealthy(b.Context()))
			var file string
			calm := func() float64 {
				p99, _ := measureLoad(b, load, func() { time.Sleep(calmPeriod) })
				return float64(p99.Microseconds())
			}
			var ratios []float64
			var heap uint64
			calms, files := []float64{calm()}, b.TempDir()
			for b.Loop() {
				file = filepath.Join(files, strconv.Itoa(len(ratios))) // to remove a file disturbs the disk too
				p99, extra := measureLoad(b, load, func() {
					expectCommand(b, "", 0, "backed up", "backup", nodes[0].Status().DataDir, file)
				})
				before, after := calms[len(calms)-1], calm()
				calms, heap = append(calms, after), max(heap, extra)
				ratios = append(ratios, float64(p99.Microseconds())/((before+after)/2))
			}
			b.Logf("ratios %.2f, undisturbed p99 in µs %.0f", ratios, calms)
			_, restoreHeap := measureLoad(b, load, func() { expectCommand(b, "", 0, "restored", "restore", file, b.TempDir()) })
			info, err := os.Stat(file)
			noError(b, err)
			b.ReportMetric(float64(info.Size()>>20), "file-MiB")
			b.ReportMetric(median(calms), "undisturbed-p99-µs")
			b.ReportMetric(median(ratios), "p99-ratio")
			b.ReportMetric(float64(heap)/1e6, "extra-heap-MB")
			b.ReportMetric(float64(restoreHeap)/1e6, "restore-extra-heap-MB")
		})
	}
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func fillNoise(b *testing.B, cc copycat.CopyCat, asSnapshot bool) {
	ctx, id, machine := b.Context(), copycat.NamedID("bulk"), &noise{}
	sub, err := copycat.SubscribeWith(ctx, cc, id, machine, copycat.WithAllocation(copycat.WithVoters(1), copycat.WithPinnedDataCenters("dc2")))
	noError(b, err)
	random := rand.NewChaCha8([32]byte{})
	propose := func() {
		change := make([]byte, 256<<10)
		_, _ = random.Read(change) // it never fails
		_, err := sub.Propose(ctx, change)
		noError(b, err)
	}
	if asSnapshot {
		propose() // the initial state, which must be small, has been captured when this returns
		machine.size.Store(*backupMiB << 20)
		propose()
		noError(b, copycat.TakeSnapshot(ctx, cc, id))
	} else {
		for range 4 * *backupMiB {
			propose()
		}
	}
	noError(b, sub.Unsubscribe(ctx))
}

// measureLoad commits while during runs. It returns the latency's p99, and by how much the heap grew at most.
func measureLoad(b *testing.B, sub *copycat.Subscription, during func()) (p99 time.Duration, extraHeap uint64) {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	heap := func() uint64 {
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	runtime.GC()
	before := heap()
	peak := before
	var latencies []time.Duration
	var stop atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick := time.Tick(time.Millisecond); !stop.Load(); <-tick {
			began := time.Now()
			if _, err := sub.Propose(b.Context(), make([]byte, 128)); err != nil {
				b.Error(err)
				stop.Store(true)
			}
			latencies, peak = append(latencies, time.Since(began)), max(peak, heap())
		}
	})
	during()
	stop.Store(true)
	wg.Wait()
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100], peak - before
}
