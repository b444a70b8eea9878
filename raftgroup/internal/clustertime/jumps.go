package clustertime

import "time"

const (
	// JumpNotice is how long a host reports a jump of cluster time.
	JumpNotice = 15 * time.Minute
	// minLead is how far a log must be ahead of cluster time for a warning. Clocks that agree cause less.
	minLead = 5 * Tolerance
	// leadWarningInterval is the pause between warnings that logs are ahead, which can last for weeks.
	leadWarningInterval = time.Hour
)

// Jumps holds the sizes of the latest jumps of cluster time in each direction, within JumpNotice. Zero means none.
type Jumps struct {
	Forward time.Duration
	Back    time.Duration
}

// jumpDetector finds the steps of the clocks that cluster time has followed. All its times are on the boot clock.
type jumpDetector struct {
	at          time.Time // of the last observation
	clusterTime int64
	forward     step
	back        step
}

// observe takes a reading of cluster time, and returns the size of a jump since the last one, or zero.
// steppedAt is when the local clock last stepped. Without a recent local step, this host has only revised its
// estimate, as when the first peers answer a host whose own clock is wrong.
func (d *jumpDetector) observe(boot time.Time, clusterTime int64, steppedAt time.Time) time.Duration {
	first := d.at.IsZero()
	elapsed := boot.Sub(d.at)
	jump := time.Duration(clusterTime-d.clusterTime) - elapsed
	d.at = boot
	d.clusterTime = clusterTime

	steppedRecently := !steppedAt.IsZero() && boot.Sub(steppedAt) < 2*Probation // a held step counts after Probation
	if first || !steppedRecently || !isStep(jump, elapsed) {
		return 0
	}
	if jump > 0 {
		d.forward = step{size: jump, at: boot}
	} else {
		d.back = step{size: -jump, at: boot}
	}
	return jump
}

func (d *jumpDetector) recent(boot time.Time) Jumps {
	var jumps Jumps
	if boot.Sub(d.forward.at) < JumpNotice {
		jumps.Forward = d.forward.size
	}
	if boot.Sub(d.back.at) < JumpNotice {
		jumps.Back = d.back.size
	}
	return jumps
}

// Jumps returns the recent steps of the clocks that cluster time has followed.
func (c *Clock) Jumps() Jumps {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.jumps.recent(c.env.BootClock.Now())
}

// logJump logs a result of jumpDetector.observe.
func (c *Clock) logJump(jump time.Duration) {
	size := jump.Abs().Round(time.Second)
	switch {
	case jump > 0:
		c.env.Logger.Warn("the clocks have stepped forward and log time has followed: TTLs and timers end early, and log time stays ahead if the clocks are set back", "step", size)
	case jump < 0:
		c.env.Logger.Warn("the clocks have stepped back: log time stays ahead of them, and runs 1 % slow until they catch up", "step", size)
	}
}

// NoteLead records that a log's time is ahead of cluster time, and warns now and then. Unlike a jump,
// a lead is also seen by a process that started after the step.
func (c *Clock) NoteLead(lead time.Duration) {
	if lead < minLead {
		return
	}
	now := c.env.Clock.Now()
	c.mu.Lock()
	due := c.leadWarnedAt.IsZero() || now.Sub(c.leadWarnedAt) >= leadWarningInterval
	if due {
		c.leadWarnedAt = now
	}
	c.mu.Unlock()
	if due {
		c.env.Logger.Warn("log time is ahead of the clocks after a clock step, and runs 1 % slow until they catch up", "ahead", lead.Round(time.Second))
	}
}
