package node

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/raftgroup"
)

func TestMethodNumbersAreTheReleasedOnes(t *testing.T) {
	t.Parallel()
	// In ascending order, so no two are equal, and the layers' ranges end below the node's methods.
	got := []uint16{
		raftgroup.MaxMethod, catalog.MinMethod, catalog.MaxMethod,
		rpc.MethodRemoval, rpc.MethodSites, rpc.MethodReport, rpc.MethodPing, rpc.MethodSyncTime, rpc.MethodService,
	}
	if want := []uint16{31, 32, 63, 64, 75, 87, 88, 89, 95}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// answerAfter is a node that takes d to answer.
func answerAfter(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestAskAllKeepsOrderAndTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got := rpc.AskAll(t.Context(), time.Minute, []time.Duration{time.Hour, time.Second, time.Hour}, answerAfter)
		if !slices.Equal(got, []error{context.DeadlineExceeded, nil, context.DeadlineExceeded}) || time.Since(began) != time.Minute {
			t.Errorf("%v after %s", got, time.Since(began))
		}
	})
}

func TestAskBoundsCallsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began, nodes := time.Now(), slices.Repeat([]time.Duration{time.Second}, 9)
		for i, err := range rpc.Ask(t.Context(), rpc.Bounds{Timeout: 2 * time.Second, Parallel: 3}, nodes, answerAfter) {
			if err != nil { // the timeout counts from the start of each call
				t.Errorf("node %d: %v", i, err)
			}
		}
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("three rounds of a second took %s", took)
		}
	})
}

func TestLeavingAskCancelsTheRest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var canceled atomic.Int32
		ask := func(ctx context.Context, d time.Duration) error {
			err := answerAfter(ctx, d)
			if errors.Is(err, context.Canceled) {
				canceled.Add(1)
			}
			return err
		}
		first := -1
		for first = range rpc.Ask(t.Context(), rpc.Bounds{Parallel: 2}, []time.Duration{time.Hour, time.Second, time.Hour}, ask) {
			break
		}
		if first != 1 || canceled.Load() != 1 {
			t.Errorf("node %d answered first, and %d calls were canceled", first, canceled.Load())
		}
	})
}
