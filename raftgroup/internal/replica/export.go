package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/export"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// Export is a replica's snapshot and log, opened for a backup. It runs outside the step.
type Export struct {
	Head *grouppb.ExportHead

	g     *Replica
	from  *subscription.LoadPoint
	unpin func()
}

const (
	// skippedWait bounds an export's wait for a skipped snapshot, because its reader gives up on a silent stream.
	skippedWait = 30 * time.Second
	// skippedStall ends that wait if nothing arrives, beyond the time for which a MiB is paced.
	skippedStall = 2 * time.Second
)

// TakeSkippedSnapshot fetches the newest snapshot if that makes an export much smaller. An export is complete
// without that snapshot, so a failure only ends the wait.
func (g *Replica) TakeSkippedSnapshot(ctx context.Context) {
	h := g.host
	ctx, cancel := h.Tasks.Within(ctx, skippedWait)
	defer cancel()
	index, _ := Ask(ctx, g, takeSkipped{})
	received, progressedAt := h.Files.Received(), h.Clock.Now()
	_ = h.poll(ctx, h.TickInterval, func() bool {
		if now := h.Files.Received(); now != received {
			received, progressedAt = now, h.Clock.Now()
		}
		return g.Snapshot().Index >= index || h.Clock.Now().Sub(progressedAt) >= skippedStall+h.Files.WriteTime(1<<20)
	})
}

// takeSkipped answers with the index of the snapshot that the replica has begun to fetch for an export, or 0.
type takeSkipped struct{}

func (takeSkipped) serve(g *Replica, reply func(uint64, error)) {
	if !g.isRunning() || g.snaps.SkippedBytes(g.state) <= g.state.StoredBytes()/4 {
		reply(0, nil)
		return
	}
	hasHolder := slices.ContainsFunc(hostenv.NodesOf(g.state.Members), func(node id.Node) bool {
		n, live := g.host.LiveNode(node)
		return live && !g.host.IsUnresponsive(node) && n.DataCenter == g.snaps.ProducerSite()
	})
	if !hasHolder || g.host.Files.WriteTime(g.state.Announced.Ref.Size) > skippedWait {
		reply(0, nil)
		return
	}
	g.carryOut(g.snaps.TryNewest(g.snapshotFacts()))
	reply(g.state.Announced.Ref.Index, nil)
}

// OpenExport opens everything that was committed before the call. It needs the group's quorum. ctx bounds
// only this call.
func (g *Replica) OpenExport(ctx context.Context) (_ *Export, err error) {
	if err := g.awaitCommitted(ctx); err != nil {
		return nil, err
	}
	pinned := g.Snapshot().Index
	g.Post(pinLog{pinned})
	x := &Export{g: g, unpin: sync.OnceFunc(func() { g.Post(unpinLog{pinned}) })}
	defer func() {
		if err != nil {
			err = errors.Join(err, x.Close())
		}
	}()
	if x.from, err = g.host.loadPoint(g); err != nil {
		return nil, fmt.Errorf("%w: %w", wire.ErrUnreadable, err)
	}
	if x.Head, err = Ask(ctx, g, exportEnd{}); err != nil {
		return nil, err
	}
	if r := x.from.Reader; r != nil {
		r.BypassCache()
		x.Head.SnapshotBytes = r.UserSize()
	}
	x.Head.LogBytes -= x.from.State.LogBytes()
	x.Head.State = x.from.State.Encode()
	return x, nil
}

// WriteBody writes what follows the head, once a read delay has stopped hiding it.
func (x *Export) WriteBody(ctx context.Context, w io.Writer) error {
	if err := x.g.cursor.awaitVisible(ctx, x.g.host.Env, x.Head.LastIndex); err != nil {
		return err
	}
	err := export.WriteLog(w, onceReader{x.g.store}, x.from.State.Index+1, x.Head.LastIndex)
	if x.unpin(); err != nil || x.from.Reader == nil {
		return err
	}
	_, err = io.Copy(w, x.from.Reader)
	if _, corrupt := errors.AsType[*snapshot.DamageError](err); corrupt {
		x.g.Post(Refetch{Ref: x.from.Ref, Cause: err})
	}
	return err
}

// Close releases the log and the snapshot.
func (x *Export) Close() error {
	if x.unpin(); x.from == nil || x.from.Reader == nil {
		return nil
	}
	return x.from.Reader.Close()
}

// exportEnd asks for the applied state at which an export ends.
type exportEnd struct{}

func (exportEnd) serve(g *Replica, reply func(*grouppb.ExportHead, error)) {
	switch s := g.state; {
	case g.health.HasFailed():
		reply(nil, g.health.Err())
	case s.Deleted:
		reply(nil, fmt.Errorf("group %s: %w: %w", g.key, wire.ErrGone, api.ErrDeleted))
	case s.IsDeleting():
		reply(nil, errDeleting(g))
	default:
		reply(&grouppb.ExportHead{LastIndex: s.Index, Commits: s.Commits, Options: s.Options.Encode(), LogBytes: s.LogBytes()}, nil)
	}
}

// pinLog keeps the log after an index until unpinLog.
type pinLog struct{ index uint64 }

func (r pinLog) handle(g *Replica) { g.store.pins = append(g.store.pins, r.index) }

type unpinLog struct{ index uint64 }

func (r unpinLog) handle(g *Replica) {
	if i := slices.Index(g.store.pins, r.index); i >= 0 {
		g.store.pins = slices.Delete(g.store.pins, i, i+1)
	}
}
