package copycatbolt

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

// catchCorruption turns bbolt's panics, and faults in its memory map, into ErrCorrupt.
func catchCorruption(do func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrCorrupt, p)
		}
	}()
	return do()
}

// explainPanic returns a rejection for a panic that every copy meets, and a failure for one that may be due to this
// copy's file. A deferred function must call it, while the stack of the panic exists.
func explainPanic(p any) (rejection, failure error) {
	cause := fmt.Errorf("%v\n%s", p, debug.Stack())
	if _, isFault := p.(interface{ Addr() uintptr }); isFault {
		return nil, fmt.Errorf("%w, or the Apply function has written to a slice from Get or a cursor: %w", ErrCorrupt, cause)
	}
	// A method of a bucket that does not exist panics inside bbolt too. The runtime has no type for that error.
	runtimeErr, isRuntime := p.(runtime.Error)
	isNilPointer := isRuntime && strings.Contains(runtimeErr.Error(), "nil pointer dereference")
	if !isNilPointer && panicsInBolt() {
		return nil, fmt.Errorf("%w, or the Apply function has misused bbolt: %w", ErrCorrupt, cause)
	}
	return fmt.Errorf("%w: %w", ErrPanicked, cause), nil
}

// panicsInBolt reports whether the function that has caused the current panic belongs to bbolt.
func panicsInBolt() bool {
	callers := make([]uintptr, 32)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for belowPanic, more := false, true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if belowPanic && !strings.HasPrefix(frame.Function, "runtime.") {
			return strings.HasPrefix(frame.Function, "go.etcd.io/bbolt")
		}
		belowPanic = belowPanic || frame.Function == "runtime.gopanic"
	}
	return false
}
