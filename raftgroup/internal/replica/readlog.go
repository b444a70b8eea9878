package replica

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/export"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// maxHiddenWait is how long ReadLog waits for a read delay. The caller comes back for entries that are hidden for longer.
const maxHiddenWait = 500 * time.Millisecond

// recordOverhead is about what an export adds to the data of an entry.
const recordOverhead = 24

// LogRun is a run of a group's committed entries, which continues an export.
type LogRun struct {
	// Index is the end of the committed log. Commits, Options, Bytes, Keys and ReadDelay are as of that index.
	Index, Commits uint64
	Options        []byte      // an encoded grouppb.Options
	Bytes          int64       // the approximate size of an export
	Keys           []api.KeyID // that replicas may still need, oldest first
	// Hidden, unless it is zero, is how long the read delay still hides Index. Entries is then empty.
	ReadDelay, Hidden time.Duration
	// Entries has the format of an export's log, and ends with the entry Last.
	Entries []byte
	Last    uint64
}

// ReadLog implements raftgroup.Host.ReadLog. It runs outside the step.
func (g *Replica) ReadLog(ctx context.Context, after, until uint64, maxBytes int) (t LogRun, err error) {
	describes := until == 0
	if describes {
		if err := g.awaitCommitted(ctx); err != nil {
			return LogRun{}, err
		}
		if t, err = Ask(ctx, g, logEnd{}); err != nil {
			return LogRun{}, err
		}
		until = t.Index
		if hidden := g.cursor.hiddenFor(g.host.Env, until); hidden > maxHiddenWait {
			t.Hidden, until = hidden, 0
		}
	}
	t.Last = after
	if until <= after {
		return t, nil
	}
	if err := g.awaitApplied(ctx, until); err != nil {
		return LogRun{}, err
	}
	if err := g.cursor.awaitVisible(ctx, g.host.Env, until); err != nil {
		return LogRun{}, err
	}
	entries, err := onceReader{g.store}.ReadEntries(after+1, until+1, uint64(maxBytes))
	if err != nil {
		return LogRun{}, err
	}
	size := 0
	for _, e := range entries {
		size += len(e.GetData()) + recordOverhead
	}
	if describes && len(entries) == 1 && size > maxBytes { // the caller allows more time for the next call
		return t, nil
	}
	records := bytes.NewBuffer(make([]byte, 0, size))
	err = export.WriteEntries(records, entries)
	t.Entries, t.Last = records.Bytes(), after+uint64(len(entries))
	return t, err
}

// awaitCommitted waits until the replica has applied everything that was committed before the call.
func (g *Replica) awaitCommitted(ctx context.Context) error {
	point, err := source{g}.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return g.awaitApplied(ctx, point.Index)
}

func (g *Replica) awaitApplied(ctx context.Context, index uint64) error {
	if g.host.poll(ctx, g.host.TickInterval, func() bool { return g.cursor.applied.Load() >= index }) != nil {
		return fmt.Errorf("group %s: %w: the replica has not reached entry %d", g.key, api.ErrBusy, index)
	}
	return nil
}

// logEnd asks for the applied state at which a run ends.
type logEnd struct{}

func (logEnd) serve(g *Replica, reply func(LogRun, error)) {
	exportEnd{}.serve(g, func(head *grouppb.ExportHead, err error) {
		if err != nil {
			reply(LogRun{}, err)
			return
		}
		t := LogRun{Index: head.LastIndex, Commits: head.Commits, Options: grouplog.Marshal(head.Options), Bytes: g.state.StoredBytes(), ReadDelay: g.state.Options.ReadDelay}
		if keys := g.state.KeyStatus(); keys != nil {
			t.Keys = append(keys.Old, keys.Active)
		}
		reply(t, nil)
	})
}

// KeepLog implements raftgroup.Host.KeepLog. It runs outside the step.
func (g *Replica) KeepLog(from uint64) (last uint64, _ error) {
	if before := g.store.unarchived.Swap(from); before != 0 && before != from {
		g.schedule() // a quiesced replica may have a trim that waits for this pin
	}
	return g.store.LastIndex()
}
