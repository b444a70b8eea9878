package health

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

func (f *Facts) clockConditions() []Condition {
	if f.ClockStep > 0 {
		return []Condition{{
			Kind: condition.ClockSkew, Severity: condition.Warning,
			Cause:  fmt.Errorf("%w: this node's clock has stepped %s ahead of the time that has elapsed", fault.ErrClockSkew, f.ClockStep.Round(time.Second)),
			Remedy: "check the time server; the step counts towards log time after 15 minutes or when all running nodes have made it, and can then expire data",
		}}
	}
	if f.Skew == 0 {
		return f.ClockJumps.conditions()
	}
	direction := "ahead of"
	if f.Skew < 0 {
		direction = "behind"
	}
	return []Condition{{
		Kind: condition.ClockSkew, Severity: condition.Warning,
		Cause:  fmt.Errorf("%w: this node is %s %s its peers", fault.ErrClockSkew, f.Skew.Abs().Round(time.Second), direction),
		Remedy: "synchronize the clocks, for example with NTP; log time follows the majority",
	}}
}

// ClockJumps holds the sizes of the recent steps that the cluster's time has made. Zero means none.
type ClockJumps struct {
	Forward time.Duration
	Back    time.Duration
}

func (j ClockJumps) conditions() []Condition {
	forward := j.Forward.Round(time.Second)
	back := j.Back.Round(time.Second)
	var what string
	switch {
	case forward > 0 && back > 0:
		what = fmt.Sprintf("the clocks have stepped %s forward and %s back; log time has followed the step forward, which ends TTLs and timers early, "+
			"and it stays ahead after a step back", forward, back)
	case forward > 0:
		what = fmt.Sprintf("the clocks have stepped %s forward; log time has followed, which ends TTLs and timers early, "+
			"and it stays ahead if the clocks are set back", forward)
	case back > 0:
		what = fmt.Sprintf("the clocks have stepped %s back; log time stays ahead of them, and runs 1 %% slow until they catch up", back)
	default:
		return nil
	}
	return []Condition{{
		Kind: condition.ClockSkew, Severity: condition.Warning,
		Cause:  fmt.Errorf("%w: %s", fault.ErrClockSkew, what),
		Remedy: "check the time server, and whether data has expired early; this warning ends 15 minutes after the step",
	}}
}
