package hosttest_test

import (
	"flag"
	"runtime/debug"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup"
)

func TestMain(m *testing.M) {
	// Clusters in virtual time allocate much and keep little. Benchmarks keep the default collector.
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(400)
		debug.SetMemoryLimit(1 << 30)
	}
	_ = raftgroup.CheckRaft() // it would take seeded randomness from whichever test runs first
	m.Run()
}
