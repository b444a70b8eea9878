//go:build system

package integration

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestCallSaysWhetherTheHandlerMayHaveRun(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ctx, caller := patiently(t, 2*time.Minute), start(t, testConfig(t, "dc1"))
		callee := grow(t, caller, "dc2")
		waitStatus(t, caller, "two nodes alive", func(s copycat.Status) bool { return alive(s) == 2 })
		to := callee.Status().NodeID
		call := func(request string) ([]byte, error) { return copycat.Call(ctx, caller, to, "echo", []byte(request)) }
		echo := func(_ context.Context, request []byte) ([]byte, error) {
			switch string(request) {
			case "fail":
				return nil, errors.New("failed on request")
			case "panic":
				panic("on request")
			}
			return request, nil
		}
		stop := modelrig.Must(copycat.HandleCalls(callee, "echo", echo))(t)
		modelrig.Is(t, modelrig.Err(copycat.HandleCalls(callee, "echo", echo)), copycat.ErrConfig)
		modelrig.Is(t, modelrig.Err(copycat.HandleCalls(callee, "other", nil)), copycat.ErrConfig)
		for _, request := range []string{"", "hello"} {
			modelrig.Equal(t, string(modelrig.Must(call(request))(t)), request)
		}
		for _, request := range []string{"fail", "panic"} {
			if _, err := call(request); err == nil || errors.Is(err, copycat.ErrNotDelivered) || !strings.Contains(err.Error(), "on request") {
				t.Fatalf("%s: %v", request, err)
			}
		}
		modelrig.Is(t, modelrig.Err(copycat.Call(ctx, caller, "nobody", "echo", nil)), copycat.ErrMalformedID)
		modelrig.Is(t, modelrig.Err(copycat.Call(ctx, nil, to, "echo", nil)), copycat.ErrNotDelivered)
		stop()
		modelrig.Is(t, modelrig.Err(call("")), copycat.ErrNotDelivered)
		callee.Shutdown()
		modelrig.Eventually(t, func() bool { return errors.Is(modelrig.Err(call("")), copycat.ErrNotDelivered) })
		caller.Shutdown()
		modelrig.Is(t, modelrig.Err(call("")), copycat.ErrClosed)
	})
}
