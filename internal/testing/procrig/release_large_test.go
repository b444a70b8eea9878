//go:build system

package procrig

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
)

// sizedPut is what came of a put through a handle that may write large values.
type sizedPut struct {
	Stored  int  // the size of the key's value afterwards
	Refused bool // it needed an upgrade
	Err     string
}

func putOfSize(cc copycat.CopyCat, size int) (p sizedPut) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	m, err := kv.Open[[]byte](ctx, cc, "blobs", kv.WithMaxValueBytes(6<<20))
	if err != nil {
		return sizedPut{Err: err.Error()}
	}
	_, err = m.Put(ctx, "key", make([]byte, size))
	if _, p.Refused = errors.AsType[*copycat.UpgradeError](err); p.Refused {
		err = nil
	}
	e, readErr := m.Get(ctx, "key")
	if err = errors.Join(err, readErr, m.Close(ctx)); err != nil {
		p.Err = err.Error()
	}
	p.Stored = len(e.Value)
	return p
}

// TestReleaseLargeValue checks that only a value over 1 MiB waits for the last node of release 0.10.
func TestReleaseLargeValue(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, releases["0.10"])
	t.Parallel()
	u := &upgrade{t: t, rig: New(t, Options{Seed: newSeed()})}
	upgraded, last := u.rig.Nodes[0], u.rig.Nodes[2]
	last.Binary = old
	u.rig.StartAll()
	put := func(size int) sizedPut {
		p, err := Call[sizedPut](upgraded.Process(), "put of size", size)
		if err != nil || p.Err != "" {
			t.Fatal(err, p.Err)
		}
		return p
	}
	u.useFromEachNode()
	if p := put(1 << 20); p != (sizedPut{Stored: 1 << 20}) {
		t.Errorf("1 MiB in the mixed cluster: %+v", p)
	}
	last.WaitHealthy(2 * time.Minute)
	if p := put(6 << 20); p != (sizedPut{Stored: 1 << 20, Refused: true}) {
		t.Errorf("6 MiB in the mixed cluster: %+v", p)
	}

	u.restart(last, "")
	u.rig.Wait(time.Minute, "a large put in the upgraded cluster", func() (bool, string) { return put(6<<20) == sizedPut{Stored: 6 << 20}, "" })
}
