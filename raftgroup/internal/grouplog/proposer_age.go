package grouplog

import "time"

// Stamp records that the last n proposals were added at now.
func (p *Proposer) Stamp(n int, now time.Time) {
	if n == len(p.window) {
		p.epoch = now
	}
	added, newest := now.Sub(p.epoch), p.window[len(p.window)-n:]
	for i := range newest {
		newest[i].added = added
	}
}

// Age returns how long the oldest unsettled proposal has waited, retries included; 0 if there is none.
func (p *Proposer) Age(now time.Time) time.Duration {
	if len(p.window) == 0 {
		return 0
	}
	return now.Sub(p.epoch) - p.window[0].added
}
