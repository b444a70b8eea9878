package hosttest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// badWeather is a group of three voters that makes snapshots all the time, on three or four nodes
// to which things happen: links are cut, nodes stop, disks hang, and most transfers fail, hang, or
// are cut short.
type badWeather struct {
	*rig.Cluster
	structure id.Structure
	logs      map[id.Node]*faultyLog
	subs      map[*rig.Node]*journal

	mu   sync.Mutex
	rng  *rand.Rand
	over bool
}

func (w *badWeather) intn(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rng.IntN(n)
}

// fetch is what becomes of a transfer.
func (w *badWeather) fetch(ctx context.Context, open func() (io.ReadCloser, error)) (io.ReadCloser, error) {
	w.mu.Lock()
	over := w.over
	w.mu.Unlock()
	if over {
		return open()
	}
	switch w.intn(5) {
	case 0:
		return nil, errors.New("the test says that it is busy")
	case 1:
		<-ctx.Done()
		return nil, ctx.Err()
	case 2:
		return open()
	}
	in, err := open()
	if err != nil {
		return nil, err
	}
	time.Sleep(time.Duration(w.intn(14)) * time.Second)
	return stream{io.MultiReader(io.LimitReader(in, int64(w.intn(3000))), readerFunc(func([]byte) (int, error) {
		return 0, errors.New("the test cuts it")
	})), in}, nil
}

// strike does something to a node; down is the one that has stopped.
func (w *badWeather) strike(down *rig.Node) *rig.Node {
	n := w.Nodes[w.intn(3)]
	switch what := w.intn(8); {
	case what < 2:
		for _, o := range w.Nodes {
			if o != n {
				w.Net.Cut(o.ID, n.ID)
				if what == 0 {
					w.Net.Cut(n.ID, o.ID)
				}
			}
		}
	case what == 2:
		w.Net.Heal()
	case what == 3 && n.Up():
		log := w.logs[n.ID]
		log.hold(func(wal.Update) bool { return true })
		time.Sleep(time.Duration(w.intn(90)) * time.Second)
		log.release()
	case what < 6 && down != nil:
		w.start(down)
		return nil
	case what == 4:
		n.Crash(w.Seed)
		return n
	case what == 5:
		n.Stop()
		return n
	}
	return down
}

// start starts a node, on which a program subscribes, but for the third.
func (w *badWeather) start(n *rig.Node) {
	n.Start()
	if n != w.Nodes[2] {
		j := newJournal(w.T)
		j.stops = true
		j.subscribe(n, api.SubscriptionConfig{Structure: w.structure})
		w.subs[n] = j
	}
}

// TestCatchUpAfterBadWeather: whatever has happened to a group, and to its transfers, every replica
// has everything some minutes later, and the group rests.
func TestCatchUpAfterBadWeather(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := &badWeather{
					Cluster: rig.New(t, 3+int(seed%2), seed), structure: rig.Structure(9),
					logs: make(map[id.Node]*faultyLog), subs: make(map[*rig.Node]*journal), rng: rand.New(rand.NewPCG(seed, 1)),
				}
				line := &slowLine{to: w.Nodes[2].ID, rate: 20 << 10, limit: 4 << 10}
				w.Tune = func(cfg *raftgroup.Config) {
					cfg.CompactionTail, cfg.MaxUnwritten, cfg.SessionTimeout, cfg.ReplaceAfter = 1, 2<<10, 10*time.Second, 20*time.Second
					log := &faultyLog{Log: cfg.Log.(*wal.Log)}
					net := &faultyNet{Network: slowLineNet{cfg.Network, line}}
					net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
						return w.fetch(ctx, func() (io.ReadCloser, error) { return net.open(ctx, t, to, req) })
					})
					w.logs[cfg.Node], cfg.Log, cfg.Network = log, log, net
				}
				w.Born(w.structure, 3, api.Options{SnapshotEntries: 50})
				w.Nodes[0].Stop()
				w.start(w.Nodes[0])
				var down *rig.Node
				for i := range 30 {
					down = w.strike(down)
					for _, n := range w.Nodes[:2] {
						if j := w.subs[n]; j != nil && n.Up() {
							go j.propose(fmt.Sprint(i), 30)
						}
					}
					time.Sleep(time.Duration(w.intn(20)) * time.Second)
				}
				w.mu.Lock()
				w.over = true
				w.mu.Unlock()
				w.Net.Heal()
				if down != nil {
					w.start(down)
				}
				w.Wait(10*time.Minute, "all to have everything, and to rest", func() bool {
					voters, applied := 0, uint64(0)
					for _, n := range w.Nodes {
						g, here := n.Host.Group(w.structure)
						if !here {
							continue
						}
						st := g.Status()
						if !st.Quiet || applied != 0 && st.Applied != applied {
							return false
						}
						if applied = st.Applied; st.Voter {
							voters++
						}
					}
					return voters == 3
				})
			})
		})
	}
}
