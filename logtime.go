package copycat

import (
	"fmt"
	"time"
)

// TimerHandler is a StateMachine that acts at a log time, for example to expire a key. Both methods are
// called like Apply and must be as deterministic.
type TimerHandler interface {
	// NextDeadline returns the earliest deadline in the state, or the zero time. It is called for every
	// log entry, so it must be quick. Deadlines are part of the state: Capture and Restore must keep them.
	NextDeadline() time.Time
	// OnTimer handles every deadline at or before c.Time. It is called at the first log entry whose time
	// reaches NextDeadline, before that entry's other calls. An idle structure gets an entry for the purpose.
	OnTimer(c Commit)
}

// ConditionClockSkew: this node's clock is more than a second from the other nodes' clocks. The cause is ErrClockSkew.
const ConditionClockSkew ConditionKind = "clock_skew"

func (n *node) clockConditions() []Condition {
	skew, excessive := n.host.Load().ClockSkew()
	if !excessive {
		return nil
	}
	direction := "ahead of"
	if skew < 0 {
		direction = "behind"
	}
	return []Condition{{
		Kind: ConditionClockSkew, Severity: SeverityWarning,
		Cause:  fmt.Errorf("%w: this node is %s %s its peers", ErrClockSkew, skew.Abs().Round(time.Second), direction),
		Remedy: "synchronize the clocks, for example with NTP; log time follows the majority",
	}}
}

// AdvanceLogTime serves copycattest, which finds it by a type assertion.
func (n *node) AdvanceLogTime(d time.Duration) { n.host.Load().AdvanceLogTime(d) }
