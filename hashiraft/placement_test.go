package hashiraft_test

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// placementWarnings counts the log lines about WithPlacement.
type placementWarnings struct{ atomic.Int32 }

func (w *placementWarnings) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "WithPlacement has no effect") {
		w.Add(1)
	}
	return len(line), nil
}

func TestPlacementOfAnImport(t *testing.T) {
	var warnings placementWarnings
	simulate(t, 5, func(t *testing.T, s *servers) {
		logs := raft.NewInmemStore()
		modelrig.Is(t, logs.StoreLog(command(1, "k=v")), nil)
		imported := func(name string, placement ...copycat.AllocationOption) *copycat.ID {
			id := copycat.NamedID(name)
			modelrig.Is(t, hashiraft.ImportLog(s.ctx, s.Node(0), id, raft.NewInmemSnapshotStore(), logs, newLedger(), placement...), nil)
			return id
		}
		open := func(ctx context.Context, id *copycat.ID, node, wantVoters int, wantWarnings int32) *hashiraft.Group {
			t.Helper()
			g := modelrig.Must(hashiraft.Open(ctx, s.Node(node), id, newLedger(), hashiraft.RequireImport(), hashiraft.WithPlacement(copycat.WithVoters(5))))(t)
			time.Sleep(time.Second)
			status, _ := s.Node(node).DataStructureStatus(id)
			modelrig.Equal(t, status.Options.Voters, wantVoters)
			modelrig.Equal(t, warnings.Swap(0), wantWarnings)
			return g
		}

		id := imported("without options")
		modelrig.Is(t, open(s.ctx, id, 1, 5, 0).Apply([]byte("k=w"), 0).Error(), nil)
		g := open(s.ctx, id, 2, 5, 0)
		modelrig.Is(t, s.Node(0).AlterDataStructure(s.ctx, id, copycat.WithVoters(3)), nil)
		open(s.ctx, id, 3, 3, 1) // the operator's change stays
		modelrig.Is(t, g.Snapshot(0).Error(), nil)
		open(s.ctx, id, 4, 3, 1) // also without a change after the snapshot

		open(s.ctx, imported("with options", copycat.WithLearnersPerDataCenter(1)), 0, 3, 1)
		open(copycat.AllowStale(s.ctx), imported("stale"), 0, 3, 1)
	}, func(_ int, cfg *copycat.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&warnings, nil)) })
}
