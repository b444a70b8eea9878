package load

import "time"

// Patience is how long a proposal of Plan.Overload may be overdue when its turn comes. It is
// well above what a timer or a processor keeps a proposer waiting.
const Patience = 10 * time.Millisecond

// overload finds out in the warm-up what the system takes of the lane, makes more than that due when
// the window begins, and from then on leaves out what is overdue.
func (ln *lane) overload(seq uint64, now int64) {
	l := ln.load
	half := int64(l.plan.Warmup * float64(time.Second) / 2)
	switch {
	case now < l.start-half:
		ln.halfway = seq
	case now < l.start:
	case ln.interval == 0:
		taken := seq - max(ln.halfway, ln.first-1)
		ln.interval = max(1, int64(float64(half)/float64(taken)/l.plan.Overload))
		ln.begin = now - int64(seq-ln.first)*ln.interval
	default:
		if overdue := now - int64(Patience) - (ln.begin + int64(seq-ln.first)*ln.interval); overdue > 0 {
			ln.begin += (overdue/ln.interval + 1) * ln.interval
		}
	}
}

// offered is how many proposals were due in a second of the window, with Plan.Overload. The
// lanes must have ended.
func (l *Load) offered() (rate float64) {
	for _, ln := range l.lanes {
		if l.plan.Overload > 0 && ln.interval > 0 {
			rate += float64(time.Second) / float64(ln.interval)
		}
	}
	return rate
}
