package archiving

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/pace"
)

const (
	// awaitLimit covers a few rounds and a takeover.
	awaitLimit = 15 * time.Second
	awaitPause = 50 * time.Millisecond
	// pollTransit is how much older a poll's lag may be when the poll arrives.
	pollTransit = 250 * time.Millisecond
)

// AwaitCurrent waits until the archive holds all that was acknowledged before the call. It returns false
// if the cluster has no archive, or if the archive does not get that far in time.
func (s *Service) AwaitCurrent(ctx context.Context) (bool, error) {
	began := time.Now()
	for range pace.Every(ctx, awaitPause) {
		waited := time.Since(began)
		st := s.Status()
		switch {
		case !st.Expected || st.Late || waited > awaitLimit:
			return false, nil
		case st.Covered != 0 && st.Lag+pollTransit <= waited:
			return true, nil
		}
	}
	return false, ctx.Err()
}
