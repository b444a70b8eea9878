//go:build system

package scale

import (
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// tieBreaker has two sites side by side, and a third one far from both.
var tieBreaker = roundTrips{10 * time.Millisecond, 200 * time.Millisecond, 200 * time.Millisecond}

func small(period time.Duration) load { return load{period: period, size: 16, slots: 1} }

// writeTogether applies a load in several sites, and returns the latencies in the first.
func (w wan) writeTogether(l load, periods int, writers ...[]table) latencies {
	var others sync.WaitGroup
	defer others.Wait()
	for _, tables := range writers[1:] {
		others.Go(func() { w.write(tables, l, periods) })
	}
	return w.write(writers[0], l, periods)
}

func TestLeaderMovesWhereWritersWaitLeast(t *testing.T) {
	long.Only(t)
	for name, period := range map[string]time.Duration{"busy": 100 * time.Millisecond, "three changes a minute": 20 * time.Second} {
		t.Run(name, func(t *testing.T) {
			simulateWAN(t, 1, tieBreaker, nil, func(w wan) {
				w.open(far, 1, openChannels)
				writers := [][]table{w.open(home, 1, openChannels), w.open(near, 1, openChannels)}
				w.await(5*time.Second, "the creator leads", func() bool { return w.leads(far) == 1 })
				w.writeTogether(small(period), max(int(15*time.Second/period), 4), writers...)
				term := w.status(home).Term
				took := w.writeTogether(small(period), max(int(time.Minute/period), 30), writers...)
				if p95 := took.percentile(95); p95 > 12*time.Millisecond || w.status(home).Term != term {
					w.t.Errorf("a write takes %v, and the term has gone from %d to %d", p95, term, w.status(home).Term)
				}
			})
		})
	}
}

func TestLeaderStays(t *testing.T) {
	long.Only(t)
	const ms = time.Millisecond
	table0 := copycat.NamedID("table0")
	for name, c := range map[string]struct {
		rtt     roundTrips
		leader  int
		prepare func(wan)
		write   func(w wan, in [sites][]table)
	}{
		"equal sites with jitter": {rtt: roundTrips{50 * ms, 50 * ms, 50 * ms}, write: func(w wan, in [sites][]table) {
			for i := range 12 {
				w.Net.SetLatency(virtual.Host(i%sites), virtual.Host((i+1)%sites), time.Duration(22+i*5%7)*ms)
				w.writeTogether(small(200*ms), 50, in[:]...)
			}
		}},
		"alternating writers": {rtt: continent, write: func(w wan, in [sites][]table) {
			for i := range 30 {
				w.write(in[i%sites], small(200*ms), 20)
			}
		}},
		// The far site has 65 % of the writes, and would make those of the others twenty times slower.
		"the busiest site is far": {rtt: tieBreaker, write: func(w wan, in [sites][]table) {
			w.writeTogether(small(200*ms), 300, in[far], in[far], in[home])
		}},
		"preferred": {rtt: tieBreaker, leader: far, prepare: func(w wan) {
			check(w.t, w.Node(far).AlterDataStructure(w.t.Context(), table0, copycat.WithPreferredDataCenter("far")))
		}},
		"chosen by an operator": {rtt: tieBreaker, leader: far, prepare: func(w wan) {
			w.await(5*time.Second, "the first election", func() bool { return w.leads(far) == 1 })
			for _, move := range [][2]int{{far, near}, {near, far}} {
				time.Sleep(time.Second)
				to, err := id.ParseNode(w.Node(move[1]).Status().NodeID)
				check(w.t, err)
				check(w.t, w.Process(move[0]).Engine().TransferLeadership(w.t.Context(), *table0, to))
				w.await(5*time.Second, "the transfer", func() bool { return w.leads(move[1]) == 1 })
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulateWAN(t, 1, c.rtt, nil, func(w wan) {
				var in [sites][]table
				for i := range sites {
					site := (c.leader + i) % sites
					in[site] = w.open(site, 1, openChannels)
				}
				if c.prepare != nil {
					c.prepare(w)
				}
				term := w.status(c.leader).Term
				if c.write != nil {
					c.write(w, in)
				} else {
					w.write(in[home], small(200*ms), 300)
				}
				if now := w.status(c.leader); now.Term != term || now.Role != "leader" {
					w.t.Errorf("the leader of term %d is %s in term %d", term, now.Role, now.Term)
				}
			})
		})
	}
}

func TestLeavingLeaderChoosesTheNearestSuccessor(t *testing.T) {
	long.Only(t)
	voting := func(_ int, cfg *copycat.Config) { cfg.NonVoting, cfg.DisableBalancing = false, true }
	simulateWAN(t, 2, tieBreaker, voting, func(w wan) {
		w.open(home, 12, openChannels)
		check(w.t, w.Node(home).Leave(w.t.Context()))
		if led := w.leads(far) + w.leads(far+sites); led > 0 {
			w.t.Errorf("the far site leads %d structures", led)
		}
	})
}

func TestSmallWritesBesideAnImport(t *testing.T) {
	long.Only(t)
	const trip = 100 * time.Millisecond
	simulateWAN(t, 1, roundTrips{trip, trip, trip}, nil, func(w wan) {
		tables := w.open(home, 2, openChannels)
		// The import offers more than the 20 MB/s that a simulated connection carries, and ends before a snapshot is due.
		bulk := load{period: 5 * time.Millisecond, size: 128 << 10, slots: 1}
		const changes = 450
		before := w.sentTo(far)
		var importing sync.WaitGroup
		var took time.Duration
		importing.Go(func() { took = timed(func() { w.write(tables[:1], bulk, changes) }) })
		time.Sleep(time.Second)
		p95 := w.write(tables[1:], small(50*time.Millisecond), 30).percentile(95)
		importing.Wait()
		written := float64(changes * bulk.size)
		rate, copies := written/1e6/took.Seconds(), (w.sentTo(far)-before)/written
		w.t.Logf("a small write takes %v beside an import of %.1f MB/s, which crosses %.2f times", p95, rate, copies)
		if p95 > trip*12/10 || rate < 15 || copies > 1.05 {
			w.t.Fail()
		}
	})
}
