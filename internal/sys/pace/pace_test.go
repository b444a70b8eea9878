package pace

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDoublesItsPausesOnTheInjectedClock(t *testing.T) {
	var pauses []time.Duration
	clock := Clock(func(_ context.Context, d time.Duration) error {
		pauses = append(pauses, d)
		return nil
	})
	for attempt := range clock.Backoff(t.Context(), 3, 20) {
		if attempt == 5 {
			break
		}
	}
	if want := []time.Duration{3, 6, 12, 20, 20}; !slices.Equal(pauses, want) {
		t.Errorf("the pauses are %v, want %v", pauses, want)
	}
}

func TestAttemptsEndWithTheirContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
		defer cancel()
		began := time.Now()
		attempts := slices.Collect(Every(ctx, time.Second))
		if took := time.Since(began); !slices.Equal(attempts, []int{0, 1, 2}) || took != 2500*time.Millisecond {
			t.Errorf("attempts %v in %v", attempts, took)
		}
		if late := slices.Collect(Backoff(ctx, 0, time.Second)); len(late) != 1 {
			t.Errorf("after the context has ended, the attempts are %v, want only the first", late)
		}
	})
}

func TestSleepReturnsTheCauseOfAnEndedContext(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	if err := Sleep(ctx, 0); err != nil {
		t.Errorf("a live context gives %v", err)
	}
	cause := errors.New("the node stops")
	cancel(cause)
	for _, d := range []time.Duration{0, time.Hour} {
		if err := Sleep(ctx, d); !errors.Is(err, cause) {
			t.Errorf("Sleep(%v) gives %v", d, err)
		}
	}
}
