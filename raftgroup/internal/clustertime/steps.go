package clustertime

import (
	"slices"
	"time"
)

const (
	// Probation is how long a forward step of the time of day must last before it counts.
	Probation = 15 * time.Minute
	// maxSteps bounds the steps that are held back. Further ones are merged into the newest.
	maxSteps = 32
)

// steps finds jumps of the time of day by comparing it with the boot clock, and holds back the forward
// ones. A step forward expires data and cannot be undone, while a step back only delays expiry.
type steps struct {
	at   time.Time // of the last observation, on the boot clock
	wall int64
	held []step // oldest first

	steppedAt time.Time // of the last step in either direction, on the boot clock
}

type step struct {
	size time.Duration
	at   time.Time
}

// observe takes a reading of both clocks. It returns how far the time of day has stepped back, beyond
// undoing the steps that were held.
func (s *steps) observe(boot time.Time, wall int64) (back time.Duration) {
	first, elapsed := s.at.IsZero(), boot.Sub(s.at)
	jump := time.Duration(wall-s.wall) - elapsed
	s.at, s.wall = boot, wall
	for len(s.held) > 0 && boot.Sub(s.held[0].at) >= Probation {
		s.held = s.held[1:]
	}
	if first || !isStep(jump, elapsed) {
		return 0
	}
	s.steppedAt = boot
	switch {
	case jump < 0:
		slices.Reverse(s.held)
		defer func() { slices.Reverse(s.held) }()
		return s.release(-jump)
	case len(s.held) == maxSteps:
		s.held[maxSteps-1] = step{s.held[maxSteps-1].size + jump, boot}
	default:
		s.held = append(s.held, step{jump, boot})
	}
	return 0
}

// isStep reports whether two clocks have moved apart by more than slewing explains, which may affect only one of them.
func isStep(jump, elapsed time.Duration) bool { return jump.Abs() > Tolerance+elapsed/12 }

// release stops holding back d, starting with the first step, and returns the part of d that was not held.
func (s *steps) release(d time.Duration) time.Duration {
	for len(s.held) > 0 && d > 0 {
		if left := s.held[0].size - d; left > Tolerance {
			s.held[0].size = left
			return 0
		}
		d, s.held = d-s.held[0].size, s.held[1:]
	}
	return max(d, 0)
}

// total returns how much is held back.
func (s *steps) total() (d time.Duration) {
	for _, h := range s.held {
		d += h.size
	}
	return d
}
