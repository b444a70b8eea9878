package cadence

import "sync/atomic"

// A tick that finds the workers behind adds strainPerTick, and any other takes one away. So four such ticks in a row
// begin an overload, and it ends at most five seconds after the last one.
const (
	strainPerTick  = 5
	overloadStrain = 20
	maxStrain      = 50
)

// Overload tells whether a node has had more work than its workers can do for several ticks. Commits then outlast
// a short pause, so that heartbeats are no longer left out, and each answer brings an empty append. Only such a node
// needs the longest pause, which makes its groups slower to notice some failures.
type Overload struct {
	on     atomic.Bool
	strain int // owned by the caller of Tick
}

// Tick records whether many groups still wait for a worker when a tick begins.
func (o *Overload) Tick(behind bool) {
	if behind {
		o.strain = min(o.strain+strainPerTick, maxStrain)
	} else {
		o.strain = max(o.strain-1, 0)
	}
	if o.strain == 0 || o.strain >= overloadStrain {
		o.on.Store(o.strain > 0)
	}
}

// IsOn is safe for concurrent use.
func (o *Overload) IsOn() bool { return o.on.Load() }
