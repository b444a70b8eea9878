package copycattest_test

import (
	"context"
	"encoding/binary"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// snapshotBug is a common mistake in the snapshots of a state machine.
type snapshotBug int

const (
	noBug snapshotBug = iota
	restoreMerges
	captureDoesNotCopy
)

// visits counts changes.
type visits struct {
	bug   snapshotBug
	count atomic.Int64
}

func (v *visits) Apply(_ uint64, changes [][]byte) []any {
	v.count.Add(int64(len(changes)))
	return nil
}

func (v *visits) Capture() (func(io.Writer) error, error) {
	count := v.count.Load()
	return func(w io.Writer) error {
		if v.bug == captureDoesNotCopy {
			count = v.count.Load()
		}
		return binary.Write(w, binary.BigEndian, count)
	}, nil
}

func (v *visits) Restore(r io.Reader) error {
	var count int64
	if err := binary.Read(r, binary.BigEndian, &count); err != nil && err != io.EOF {
		return err
	}
	if v.bug == restoreMerges {
		count += v.count.Load()
	}
	v.count.Store(count)
	return nil
}

func (v *visits) StateDigest() []byte { return binary.AppendVarint(nil, v.count.Load()) }

// guidesRecipe tests visits as docs/guide/testing.md says, until a seed fails.
func guidesRecipe(bug snapshotBug, seeds ...uint64) func(*testing.T) {
	return func(t *testing.T) {
		for _, seed := range seeds {
			if t.Failed() {
				return
			}
			copycattest.Simulate(t, 3, func(_ *testing.T, c *copycattest.Simulation) {
				c.InjectFaults(seed, 2*time.Minute, func(ctx context.Context, _ int, cc copycat.CopyCat) {
					sub, err := copycat.SubscribeWith(ctx, cc, copycat.NamedID("visits"), &visits{bug: bug})
					for ; err == nil && ctx.Err() == nil; time.Sleep(time.Second) {
						_, _ = sub.Propose(ctx, []byte("+1")) // it may fail during a fault
					}
				})
			})
		}
	}
}

// TestSoundSnapshotsPassTheRecipe is the control for the two bugs, which are among the mistakes of TestMistakesAreNamed.
func TestSoundSnapshotsPassTheRecipe(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	guidesRecipe(noBug, 1)(t)
}
