//go:build system

package measure

import (
	"math"
	"testing"
	"time"
)

func TestOtherCores(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for name, c := range map[string]struct {
		busy, lost time.Duration
		want       float64
	}{
		"alone":           {10 * s, s, 0},
		"another program": {13 * s, s, 0.3},
		"a busy host":     {10 * s, 5 * s, 0.35},
	} {
		used := Usage{User: 2 * s, Kernel: s, MachineBusy: c.busy, MachineLost: c.lost}
		if got := used.OtherCores(10*s, 7*s); math.Abs(got-c.want) > 1e-9 {
			t.Errorf("%s: %v cores, want %v", name, got, c.want)
		}
	}
}
