package hosttest_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// readMeter counts the bytes that the nodes other than the returning one read from their logs.
type readMeter struct {
	mu           sync.Mutex
	on           bool
	total        int
	instant      time.Time
	burst, worst int // within one instant of virtual time
}

// meteredLog is a log store with a readMeter.
type meteredLog struct {
	api.LogStore
	meter *readMeter
}

func (l meteredLog) Entries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	return l.meter.count(l.LogStore.Entries(group, lo, hi, maxBytes))
}

func (l meteredLog) CachedEntries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	if maxBytes == 0 { // it only asks whether lo is cached
		return l.LogStore.CachedEntries(group, lo, hi, maxBytes)
	}
	return l.meter.count(l.LogStore.CachedEntries(group, lo, hi, maxBytes))
}

func (m *readMeter) count(entries []*raftpb.Entry, err error) ([]*raftpb.Entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.on {
		return entries, err
	}
	if now := time.Now(); !now.Equal(m.instant) {
		m.instant, m.burst = now, 0
	}
	for _, e := range entries {
		m.total += len(e.GetData())
		m.burst += len(e.GetData())
	}
	m.worst = max(m.worst, m.burst)
	return entries, err
}

// TestCatchUpReadsOnlyWhatTheQueueTakes: a leader does not read a returning member's whole window at once, and
// reads few entries twice. Otherwise the healthy nodes run out of memory.
func TestCatchUpReadsOnlyWhatTheQueueTakes(t *testing.T) {
	long.Only(t)
	t.Parallel()
	t.Run("from the cache", func(t *testing.T) { meterCatchUp(t, false) })
	t.Run("from disk", func(t *testing.T) { meterCatchUp(t, true) })
}

func meterCatchUp(t *testing.T, fromDisk bool) {
	synctest.Test(t, func(t *testing.T) {
		const lacks = 24 << 20
		var meter readMeter
		l := &slowLine{rate: 16 << 20, limit: 4 << 20, groups: 2}
		l.tune = func(cfg *raftgroup.Config) {
			if cfg.Node != l.to {
				cfg.Log = meteredLog{cfg.Log, &meter}
			}
		}
		l.meanwhile = func(c *rig.Cluster) {
			for _, g := range c.Nodes[0].Log.Groups() {
				if fromDisk {
					c.Nodes[0].Log.DropCache(g.Group)
				}
			}
			meter.mu.Lock()
			defer meter.mu.Unlock()
			meter.on = true
		}
		l.catchUp(t, lacks)
		meter.mu.Lock()
		defer meter.mu.Unlock()
		if meter.worst > 4<<20 || meter.total < lacks || meter.total > lacks*5/4 {
			t.Errorf("for %d bytes the leaders read %d, and %d at once", lacks, meter.total, meter.worst)
		}
	})
}

// TestOneGroupFillsALongLink: the link holds three times as much as the queue in front of it, and the returning
// member has the write budget of a node in a small container.
func TestOneGroupFillsALongLink(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const lacks, rate, roundTrip = 48 << 20, 40 << 20, 300 * time.Millisecond
		l := &slowLine{rate: rate, limit: 32 << 20, groups: 1}
		l.tune = func(cfg *raftgroup.Config) {
			if cfg.Node == l.to {
				cfg.MaxUnwritten = 3 << 20
			}
		}
		var took time.Duration
		l.meanwhile = func(c *rig.Cluster) {
			c.Net.SetDelay(func(id.Node, id.Node) time.Duration { return roundTrip / 2 })
			c.Wait(time.Minute, "the first entries", func() bool { return l.carried() > 1<<20 })
			began := time.Now()
			c.Wait(time.Minute, "all entries", func() bool { return l.carried() > lacks })
			took = time.Since(began)
		}
		l.catchUp(t, lacks)
		if ideal := lacks * time.Second / rate; took > ideal+roundTrip {
			t.Errorf("the entries took %s, where the link needs %s", took, ideal)
		}
	})
}
