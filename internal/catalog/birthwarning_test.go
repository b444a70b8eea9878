package catalog_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// blameCount counts the log lines that blame a peer for a failed creation.
type blameCount struct{ atomic.Int64 }

func (c *blameCount) Write(line []byte) (int, error) {
	c.Add(int64(strings.Count(string(line), "does not prepare a replica")))
	return len(line), nil
}

func TestCanceledCreationBlamesNoPeer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var blamed blameCount
		w := newWorld(t, 3, 1)
		w.log = slog.New(slog.NewTextHandler(&blamed, nil))
		w.found(3)
		w.c.Net.SetLatency(50 * time.Millisecond)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := w.on(0).svc.Birth(ctx, rig.Structure(9), api.Options{}, func([]id.Node) []id.Node {
			time.AfterFunc(10*time.Millisecond, cancel) // while the peers are being asked
			return w.all()
		})
		if !errors.Is(err, context.Canceled) || blamed.Load() != 0 {
			t.Fatalf("%d warnings after: %v", blamed.Load(), err)
		}

		nodes := w.all()
		w.crash(2)
		if _, err := w.on(0).svc.Birth(t.Context(), rig.Structure(10), api.Options{}, func([]id.Node) []id.Node { return nodes }); err != nil || blamed.Load() == 0 {
			t.Errorf("%d warnings about a node that is down: %v", blamed.Load(), err)
		}
	})
}
