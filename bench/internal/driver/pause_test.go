//go:build system

package driver

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// BenchmarkSnapshotPause writes without a break until a snapshot of 100 MB is stored. It reports the provider's
// time, and the longest wait for a change to reach the reader, less the provider's share of that wait.
func BenchmarkSnapshotPause(b *testing.B) {
	state := bytes.Repeat([]byte("0123456789"), 10_000_000)
	var providing atomic.Int64
	var longest time.Duration
	for b.Loop() {
		cc := copycattest.StartCluster(b, 1, func(cfg *copycat.Config) { cfg.SnapshotEntries, cfg.Logger = 1000, nil }).Nodes[0]
		id := copycat.NamedID("large")
		var held []byte // empty at first, because the state is too large for a base
		ch := rig.Must(copycat.SubscribeToDataStructureWith(b.Context(), cc, id, func() ([]byte, error) {
			began := time.Now()
			defer func() { providing.Add(int64(time.Since(began))) }()
			return bytes.Clone(held), nil
		}))(b)
		go func() {
			for range ch.Commits() { // the only subscriber loads nothing
				held = state
				ch.Applied()
			}
		}()
		rig.Is(b, ch.Propose(b.Context(), []byte("first")), nil)
		for st := (copycat.StructureStatus{}); st.Snapshot == 0; st, _ = cc.DataStructureStatus(id) {
			began, before := time.Now(), providing.Load()
			rig.Is(b, ch.Propose(b.Context(), []byte("change")), nil)
			longest = max(longest, time.Since(began)-time.Duration(providing.Load()-before))
		}
		cc.Shutdown()
	}
	b.ReportMetric(time.Duration(providing.Load()).Seconds()*1000/float64(b.N), "provider-ms")
	b.ReportMetric(longest.Seconds()*1000, "max-extra-ms")
}
