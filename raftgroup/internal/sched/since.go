package sched

import "time"

// TrackSince notes since when something is so.
func TrackSince(since *time.Time, so bool, now time.Time) {
	switch {
	case !so:
		*since = time.Time{}
	case since.IsZero():
		*since = now
	}
}
