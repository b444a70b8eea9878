//go:build system

package procrig

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/queue"
)

// failures is what happened when the first item of the specimen's queue kept failing.
type failures struct {
	Blocked bool // it came back each time, ahead of the others
	Refused bool // a new option needed an upgrade
	Err     string
}

func failFirstItem(cc copycat.CopyCat, times int) (f failures) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	fail := func() error {
		q, err := queue.Open[specimen.Note](ctx, cc, "queue")
		if err != nil {
			return err
		}
		ids := make(map[uint64]bool)
		for range times {
			job, err := q.Take(ctx)
			if err == nil {
				ids[job.ID], err = true, job.Nack(ctx)
			}
			if err != nil {
				return err
			}
		}
		_, err = queue.Open[specimen.Note](ctx, cc, "queue", queue.WithDeliveryTimeout(time.Minute))
		if f.Blocked, f.Refused = len(ids) == 1, errors.Is(err, copycat.ErrUpgradeRequired); f.Refused {
			err = nil
		}
		return errors.Join(err, q.Close(ctx))
	}
	if err := fail(); err != nil {
		f.Err = err.Error()
	}
	return f
}

// TestReleaseQueue checks that the queue's default backoff waits for the last node of 2634e33e.
func TestReleaseQueue(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, releases["0.2"])
	t.Parallel()
	u := &upgrade{t: t, rig: New(t, Options{SnapshotEntries: 10, Seed: newSeed()})}
	upgraded, last := u.rig.Nodes[0], u.rig.Nodes[2]
	last.Binary = old
	u.rig.StartAll()
	fail := func() failures {
		f, err := Call[failures](upgraded.Process(), "fail first item", 6)
		if err != nil || f.Err != "" {
			t.Fatal(err, f.Err)
		}
		return f
	}
	u.useFromEachNode()
	if f := fail(); !f.Blocked || !f.Refused {
		t.Errorf("in the mixed cluster: %+v", f)
	}
	u.useFromEachNode()

	u.restart(last, "")
	u.rig.Wait(time.Minute, "backoff in the upgraded cluster", func() (bool, string) { return fail() == failures{}, "" })
}
