//go:build system

package timed_test

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// replace continues the test with a group that replaces another history.
func (c *cluster) replace(leases *api.Leases) {
	c.structure = rig.Structure(10)
	genesis := c.Genesis(c.structure, 3, api.Options{SnapshotEntries: 20})
	genesis.Succession = &api.Succession{Leases: leases}
	for _, n := range c.Nodes[:3] {
		c.must(n.Host.Prepare(genesis))
		c.must(n.Host.StartPrepared(c.ctx(), genesis.Token, id.Incarnation{Birth: 2}))
	}
}

// epochCounter counts the calls of OnEpoch.
type epochCounter struct {
	timed.Machine
	epochs atomic.Int32
}

func (m *epochCounter) OnEpoch(api.Commit) { m.epochs.Add(1) }

func (c *cluster) observeEpochs(node int, ttl time.Duration) (client, *atomic.Int32) {
	m := &epochCounter{}
	sub, err := c.Nodes[node].Host.Subscribe(api.SubscriptionConfig{Structure: c.structure, Machine: m, SessionTTL: ttl, Join: true})
	c.must(err)
	return client{sub, &m.Machine, c}, &m.epochs
}

func TestFirstHistoryHasNoEpoch(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k, epochs := c.observeEpochs(0, 0)
		if got := k.after(0); got.Serial() != 1 || epochs.Load() != 0 {
			t.Errorf("the first change is %+v, after %d epochs", got, epochs.Load())
		}
	})
}

func TestEpochBeginsOnceAndSurvivesSnapshots(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.replace(nil)
		began := uint64(time.Now().UnixMicro())
		a, seenByA := c.observeEpochs(1, 0)
		b, seenByB := c.observeEpochs(2, 0)
		first := a.after(0)
		if first.First != 1 || first.Serial() < began {
			t.Fatalf("the first change after %d is %+v", began, first)
		}
		for range 60 {
			b.after(0)
		}
		if seenByA.Load() != 1 || seenByB.Load() != 1 {
			t.Errorf("OnEpoch was called %d and %d times", seenByA.Load(), seenByB.Load())
		}
		c.Wait(time.Minute, "a snapshot", func() bool { return c.status(0).Snapshot.Index > 0 })
		c.StopAll()
		c.startVoters()
		c.Nodes[3].Start()
		late, seenLate := c.observeEpochs(3, 0)
		if got := late.after(0); got.Serial() != first.Serial()+61 || seenLate.Load() != 0 {
			t.Errorf("change %+v follows %+v, after %d more epochs", got, first, seenLate.Load())
		}
	})
}

func TestSessionsOutwaitReplacedLeases(t *testing.T) {
	const short, long = 2 * time.Second, time.Minute / 3
	for name, tc := range map[string]struct{ age, known, own, wait time.Duration }{
		"longer TTL before": {known: long, own: short, wait: long},
		"unknown TTL":       {own: long, wait: long},
		"long ago":          {age: time.Hour, known: long, own: long},
		"clock ahead":       {age: -year, known: long, own: short, wait: long},
		"no TTL now":        {known: long},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				began := time.Now()
				c.replace(&api.Leases{Ended: began.Add(-tc.age), TTL: tc.known})
				k, _ := c.observeEpochs(0, tc.own)
				k.after(0)
				if tc.wait > 0 {
					brief, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					if _, err := k.Session(brief); !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("an early session: %v", err)
					}
				}
				k.session()
				if took := time.Since(began); took < tc.wait || took > tc.wait*5/4+3*time.Second {
					t.Errorf("the first session took %s", took)
				}
				began = time.Now()
				c.Nodes[3].Start()
				late, _ := c.observeEpochs(3, tc.own)
				if late.session(); time.Since(began) > long/2 {
					t.Errorf("a new replica waited again, for %s", time.Since(began))
				}
			})
		})
	}
}

// recoverFrom rebuilds the group from one node's replica.
func (c *cluster) recoverFrom(n *rig.Node) {
	n.Stop()
	log, err := wal.Open(wal.Options{FS: n.FS, Dir: "wal", SegmentSize: 4 << 20, Cold: n.Cold, Logger: c.Logger()})
	c.must(err)
	log.Start()
	replica := log.Groups()[0]
	term, err := log.Term(replica.Group, replica.LastIndex)
	c.must(err)
	update, _, err := raftgroup.PlanRebuild(replica, term, raftgroup.RebuildOrder{Node: n.ID, At: time.Now()}, rand.Reader)
	c.must(err)
	done := make(chan error, 1)
	log.Submit([]wal.Update{update}, func(err error) { done <- err })
	c.must(errors.Join(<-done, log.Close()))
	n.Start()
}

func TestRecoveryOutwaitsACutOffOwner(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		old, _ := c.observeEpochs(1, 30*time.Second)
		held, token := old.session(), old.after(0).Serial()
		c.Wait(time.Minute, "quiescence", c.isQuiesced)
		c.Nodes[2].Stop()
		c.isolate(1)
		c.recoverFrom(c.Nodes[0])
		k, _ := c.observeEpochs(0, time.Second)
		if next := k.after(0); next.Epoch.Floor <= token || held.Err() != nil {
			t.Errorf("change %+v follows token %d, and the old session has %v", next, token, held.Err())
		}
		if k.session(); held.Err() == nil {
			t.Error("both owners have a session")
		}
	})
}
