package compare

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// neighbors are the other programs on the machine. A run cannot always tell them from its own nodes, but its parent can.
type neighbors interface {
	// watch begins a period. Given the CPU time of the benchmark's processes, end returns the cores that others used in it.
	watch() (end func(own time.Duration) (cores float64))
	// awaitQuiet gives the other programs some time to finish.
	awaitQuiet(ctx context.Context)
}

type thisMachine struct{}

func (thisMachine) watch() func(time.Duration) float64 {
	before := measure.Read()
	return func(own time.Duration) float64 {
		after := measure.Read()
		return after.Since(before).OtherCores(after.At.Sub(before.At), own)
	}
}

func (m thisMachine) awaitQuiet(ctx context.Context) {
	const patience, sampleSeconds = time.Minute, 2
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		end := m.watch()
		if cli.Pause(ctx, sampleSeconds) != nil || report.Crowding(end(0)) == "" {
			return
		}
	}
}
