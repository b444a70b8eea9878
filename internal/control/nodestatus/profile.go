package nodestatus

import (
	"fmt"
	"time"
)

// Profile returns a profile of the node's process, in pprof's format. Only the local socket serves it.
var Profile = Operation[ProfileRequest, []byte]{Path: "/profile"}

// ProfileKind says what a profile samples.
type ProfileKind string

// The kinds of profiles. All but ProfileCPU are names for pprof.Lookup.
const (
	ProfileCPU       ProfileKind = "cpu"
	ProfileHeap      ProfileKind = "heap"
	ProfileGoroutine ProfileKind = "goroutine"
)

// maxProfileDuration bounds a CPU profile, whose samples the node keeps in memory.
const maxProfileDuration = time.Hour

// ProfileRequest selects a profile.
type ProfileRequest struct {
	Kind     ProfileKind   `json:"kind"`
	Duration time.Duration `json:"duration"` // of a CPU profile
}

// Check returns a Refusal if the request is invalid.
func (r ProfileRequest) Check() error {
	switch r.Kind {
	case ProfileHeap, ProfileGoroutine:
		return nil
	case ProfileCPU:
		if r.Duration <= 0 || r.Duration > maxProfileDuration {
			return Refusal(fmt.Sprintf("the duration of a CPU profile must be positive and at most %s", maxProfileDuration))
		}
		return nil
	}
	return Refusal(fmt.Sprintf("unknown kind of profile %.40q: expected cpu, heap or goroutine", r.Kind))
}
