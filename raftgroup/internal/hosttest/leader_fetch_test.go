package hosttest_test

import (
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// absence is a group of three whose last member is down, and lacks changes that are only on the others' disks.
type absence struct {
	*rig.Cluster
	s              id.Structure
	leader, behind *rig.Node
	writer         *journal
}

func newAbsence(t *testing.T, tune func(leader *raftgroup.Config)) *absence {
	t.Helper()
	l := &absence{Cluster: rig.New(t, 3, 1)}
	l.leader, l.behind = l.Nodes[0], l.Nodes[2]
	l.Tune = func(cfg *raftgroup.Config) {
		if cfg.Node == l.leader.ID {
			tune(cfg)
		}
	}
	l.s = l.Born(rig.Structure(9), 3, api.Options{})
	l.writer = subscribe(t, l.Nodes[1], api.SubscriptionConfig{Structure: l.s})
	l.writer.propose("a", 1)
	l.Wait(time.Minute, "a change", func() bool { return l.writer.count() == 1 && leads(l.leader, l.s) })
	l.behind.Stop()
	l.writer.propose("b", 20)
	l.Wait(time.Minute, "more changes", func() bool { return l.writer.count() == 21 })
	time.Sleep(time.Second)
	l.leader.Log.DropCache(l.leader.Log.Groups()[0].Group)
	return l
}

func (l *absence) hasCaughtUp() bool {
	st, _ := l.behind.Host.GroupStatus(l.s)
	return st.Commits >= 21
}

// hangReads makes the reads of a node's disk hang until release is called.
func hangReads(n *rig.Node) (release func()) {
	released := make(chan struct{})
	n.FS.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
		if op == memfs.OpRead {
			<-released
		}
		return nil
	})
	return func() { close(released) }
}

// The leader still commits, but it would never bring the third member back.
func TestLeaderWhoseReadsForAFollowerHangLosesTheLead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newAbsence(t, func(*raftgroup.Config) {})
		defer l.StopAll()
		defer hangReads(l.leader)()
		l.behind.Start()
		l.Wait(25*time.Second, "another leader to serve the member", func() bool { return leads(l.Nodes[1], l.s) && l.hasCaughtUp() })
	})
}

func TestCorruptEntryThatAFollowerLacksIsRepaired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var from, to atomic.Uint64
		var hits atomic.Int64
		from.Store(math.MaxUint64)
		l := newAbsence(t, func(cfg *raftgroup.Config) { cfg.Log = rottenLog{cfg.Log, &from, &to, &hits} })
		last := l.leader.Log.Groups()[0].LastIndex
		to.Store(last)
		from.Store(last)
		l.behind.Start()
		l.Wait(time.Minute, "the member to catch up", l.hasCaughtUp)
		reader := subscribe(t, l.leader, api.SubscriptionConfig{Structure: l.s})
		found := hits.Load()
		l.Wait(time.Minute, "the former leader to serve all changes", func() bool { return reader.count() == 21 })
		if found == 0 {
			t.Error("the catch-up has not met the corrupt entry")
		}
	})
}

// Some groups fetch their entries, and others have them in the cache. The queue empties many times between two ticks.
func TestManyGroupsFillAFastLink(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const lacks, rate = 96 << 20, 200 << 20
		l := &slowLine{rate: rate, limit: 8 << 20, groups: 24}
		var took time.Duration
		l.meanwhile = func(c *rig.Cluster) {
			l.hold(time.Second) // each leader learns of the member's return with its own next heartbeat
			began, before := time.Now(), l.carried()
			c.Wait(time.Minute, "most entries", func() bool { return l.carried()-before > lacks*9/10 })
			took = time.Since(began)
		}
		l.catchUp(t, lacks)
		if t.Logf("nine tenths took %s", took); took > lacks*time.Second/rate {
			t.Errorf("nine tenths of the entries took %s, longer than the link needs for all", took)
		}
	})
}
