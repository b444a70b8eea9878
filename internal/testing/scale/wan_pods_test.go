package scale

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestNewPodsCatchUpInTheirOwnSite(t *testing.T) {
	long.Only(t)
	for _, size := range []int{1 << 20, 30 << 20} {
		simulateWAN(t, 3, continent, nil, func(w wan) {
			const change = 128 << 10
			tables := w.open(home, 1, openChannels)
			w.write(tables, load{period: 20 * time.Millisecond, size: change, slots: 256}, size/change)
			before := w.sentTo(far)
			for _, pod := range []int{far + sites, far + 2*sites} {
				w.write(w.open(pod, 1, openChannels), load{period: time.Millisecond, size: 16, slots: 1}, 1)
			}
			if moved := w.sentTo(far) - before; moved > float64(size)/5 || w.status(home).Snapshot != 0 {
				w.t.Errorf("two pods have moved %.0f bytes of a log of %d into their site: %+v", moved, size, w.status(home))
			}
		})
	}
}

func TestNewPodCatchesUpPastAFailedDelegate(t *testing.T) {
	long.Only(t)
	const pod = far + sites
	for name, fault := range map[string]func(wan){"crashed": func(w wan) { w.Crash(far) }, "cut off from the pod": func(w wan) { w.Cut(far, pod) }} {
		t.Run(name, func(t *testing.T) {
			simulateWAN(t, 2, continent, nil, func(w wan) {
				w.write(w.open(home, 1, openChannels), load{period: 20 * time.Millisecond, size: 64 << 10, slots: 256}, 12)
				fault(w)
				began := time.Now()
				w.write(w.open(pod, 1, openChannels), load{period: time.Millisecond, size: 16, slots: 1}, 1)
				if took := time.Since(began); took > 6*time.Second {
					w.t.Errorf("the pod's first write is done after %v", took)
				}
			})
		})
	}
}
