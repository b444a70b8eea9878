package kvstate

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// The tests in this file measure the whole process, so none is parallel.

// workload puts keys in order, which leaves the tree's nodes half empty, and starts over after the last one.
type workload struct{ keys, puts, keyBytes, valueBytes int }

// heap returns the live heap of a map that has applied the workload or loaded its snapshot, whichever is larger.
func (w workload) heap(t *testing.T) int64 {
	format, m := base.Format{Kind: base.KV, Version: 1}, NewMachine()
	applied := modelrig.HeapGrowth(func() {
		for i := range w.puts {
			put := &kvpb.Write{Key: fmt.Appendf(nil, "%0*d", w.keyBytes, i%w.keys), Value: make([]byte, w.valueBytes)}
			m.Apply(copycat.Commit{}, base.Encode(&kvpb.Command{Writes: []*kvpb.Write{put}}))
		}
	})
	var snapshot bytes.Buffer
	first, second := base.NewReplica(format, m), base.NewReplica(format, NewMachine())
	modelrig.Is(t, modelrig.Must(first.Capture())(t)(&snapshot), nil)
	restored := modelrig.HeapGrowth(func() { modelrig.Is(t, second.Restore(&snapshot), nil) })
	runtime.KeepAlive(&snapshot)
	modelrig.Equal(t, second.StateDigest(), first.StateDigest())
	t.Logf("%+v: %d bytes, and %d from a snapshot", w, applied, restored)
	return max(applied, restored)
}

func TestHeapOfAMillionSmallItems(t *testing.T) {
	long.Only(t)
	if (workload{1e6, 1e6, 16, 32}).heap(t) > 170e6 {
		t.Error("want at most 170 MB")
	}
}

// The events of a key share it, and share their records with each other and with the table.
func TestHeapHasEachVersionOnce(t *testing.T) {
	const perKey, perEvent = 100, 180
	for _, w := range []workload{{10, 4000, 16, 2000}, {1000, 1000, 16, 2000}, {10, 10_000, 256, 8}, {10_000, 10_000, 16, 32}} {
		if limit := w.keys*(w.keyBytes+perKey) + w.puts*(w.valueBytes+perEvent); w.heap(t) > int64(limit) {
			t.Errorf("want at most %d bytes", limit)
		}
	}
}

func TestRenewDoesNotCopyTheValue(t *testing.T) {
	const renewals = 100
	m, key := NewMachine(), []byte("k")
	write := func(w *kvpb.Write) {
		out := m.Execute(copycat.Commit{Time: time.Unix(0, 0)}, &kvpb.Command{Writes: []*kvpb.Write{w}})
		modelrig.Equal(t, out.Applied, true)
	}
	write(&kvpb.Write{Key: key, Value: make([]byte, 500_000), Ttl: 1})
	view := m.Entries.Clone()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range int64(renewals) {
		write(&kvpb.Write{Type: kvpb.Write_RENEW, Key: key, Ttl: i + 1})
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / renewals; each > 2000 {
		t.Errorf("a renewal allocates %d bytes", each)
	}
	modelrig.Equal(t, m.Entries.Get("k").Meta().Expires, renewals)
	modelrig.Equal(t, view.Get("k").Meta().Expires, 1)
	modelrig.Equal(t, m.History.Events[0].After.Meta().Expires, 1)
}
