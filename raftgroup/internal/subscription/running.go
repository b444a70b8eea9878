package subscription

import (
	"reflect"
	"runtime"
	"strings"
)

// Returned is closed when no call of the state machine runs or follows. After Shut, that may be later than Ended.
// With channels it is closed with the commit channel, even if a provider blocks.
func (s *Subscription) Returned() <-chan struct{} {
	if s.delivery.returned == nil {
		return s.commitsClosed
	}
	return s.delivery.returned
}

// IsInsideCall reports whether the calling goroutine is inside a state machine or a provider, of any subscription.
// Such a caller must not wait for Returned, because it may be waiting for itself.
//
// Only this package calls that code, so one of its frames is on the stack then. Nothing else identifies a goroutine,
// and a look at the stack costs the calls themselves nothing.
func IsInsideCall() bool {
	const ownFrames = 2 // runtime.Callers and this function
	stack := make([]uintptr, 64)
	depth := runtime.Callers(ownFrames, stack)
	for depth == len(stack) {
		stack = make([]uintptr, 2*depth)
		depth = runtime.Callers(ownFrames, stack)
	}
	prefix := reflect.TypeFor[Subscription]().PkgPath() + "."
	for frames := runtime.CallersFrames(stack[:depth]); ; {
		frame, more := frames.Next()
		if isOwn := strings.HasPrefix(frame.Function, prefix); isOwn || !more {
			return isOwn
		}
	}
}
