//go:build system

package procrig

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/lock"
)

// lockKey locks a key of a lock set, and says how that went.
func lockKey(cc copycat.CopyCat, key string) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	set, err := lock.OpenSet(ctx, cc, "lock set")
	if err == nil {
		_, err = set.TryLock(ctx, key)
		err = errors.Join(err, set.Close(ctx))
	}
	switch {
	case errors.Is(err, copycat.ErrUpgradeRequired):
		return "needs an upgrade"
	case err != nil:
		return err.Error()
	}
	return "locked"
}

// TestReleaseLockSet checks that a lock set is refused while a node of 2634e33e votes in it, and works afterwards.
func TestReleaseLockSet(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, releases["0.2"])
	t.Parallel()
	u := &upgrade{t: t, rig: New(t, Options{Seed: newSeed()})}
	upgraded, last := u.rig.Nodes[0], u.rig.Nodes[2]
	last.Binary = old
	u.rig.StartAll()
	u.useFromEachNode()
	if got, err := Call[string](upgraded.Process(), "lock key", "k"); err != nil || got != "needs an upgrade" {
		t.Errorf("in the mixed cluster: %s, %v", got, err)
	}
	u.restart(last, "")
	u.rig.Wait(time.Minute, "a hold in the upgraded cluster", func() (bool, string) {
		got, _ := Call[string](upgraded.Process(), "lock key", "k")
		return got == "locked", got
	})
}
