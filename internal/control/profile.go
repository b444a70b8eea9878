package control

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// profile answers copycat profile. It avoids net/http/pprof, whose import registers handlers on http.DefaultServeMux.
func profile(ctx context.Context, req nodestatus.ProfileRequest) ([]byte, error) {
	if err := req.Check(); err != nil {
		return nil, err
	}
	if req.Kind == nodestatus.ProfileCPU {
		return profileCPU(ctx, req.Duration)
	}
	if req.Kind == nodestatus.ProfileHeap {
		runtime.GC() // the profile shows the heap as of the last collection, which can be minutes old
	}
	var out bytes.Buffer
	err := pprof.Lookup(string(req.Kind)).WriteTo(&out, 0)
	return out.Bytes(), err
}

func profileCPU(ctx context.Context, duration time.Duration) ([]byte, error) {
	var out bytes.Buffer
	if err := pprof.StartCPUProfile(&out); err != nil { // its only error
		return nil, nodestatus.Refusal("a CPU profile is already running in the node's process: try again when it has ended")
	}
	err := pace.Sleep(ctx, duration)
	pprof.StopCPUProfile()
	if err != nil {
		return nil, fmt.Errorf("the CPU profile was interrupted: %w", err)
	}
	return out.Bytes(), nil
}
