package catalog_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// memoryDeferral keeps a node's claims across its restarts.
type memoryDeferral struct {
	nodes  []id.Node
	mu     sync.Mutex
	claims datadir.Claims
}

func (d *memoryDeferral) Voters(api.Options) []id.Node { return d.nodes }

func (d *memoryDeferral) Claim(births []uint64) (claimed []uint64, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.claims, claimed = d.claims.With(births)
	return claimed, nil
}

func deferringWorld(t *testing.T, seed uint64) *world {
	w := newWorld(t, 3, seed)
	w.allowDeferral()
	w.found(3)
	return w
}

// allowDeferral wires the nodes for deferred voters, before they start.
func (w *world) allowDeferral() {
	w.deferrals = make(map[id.Node]catalog.Deferral)
	for _, n := range w.all() {
		w.deferrals[n] = &memoryDeferral{nodes: w.all()}
	}
	tune := w.c.Tune
	w.c.Tune = func(cfg *raftgroup.Config) {
		tune(cfg)
		i := slices.Index(w.all(), cfg.Node)
		cfg.Unhosted = func(g id.Group) { w.on(i).svc.Unhosted(g) }
		cfg.StartDeferred = func(ctx context.Context, g api.Genesis) error { return w.on(i).svc.StartDeferred(ctx, g) }
	}
}

// createOnAll creates a structure whose third voter is on the third node.
func (w *world) createOnAll() catalog.Record {
	w.t.Helper()
	rec, err := w.on(0).svc.Create(w.t.Context(), rig.Structure(1), api.Options{}, func([]id.Node) []id.Node { return w.all() })
	if err != nil || len(rec.Members) != 3 {
		w.t.Fatalf("seed %d: created on %v: %v", w.c.Seed, rec.Members, err)
	}
	w.c.Wait(time.Minute, "a leader", func() bool { return w.leads(rec.Group()) })
	return rec
}

// TestDeferredVoter creates a structure while the third node is down. That node returns after one of
// the others has crashed, or to a leader that may replace its voter first, and may ask to join meanwhile.
func TestDeferredVoter(t *testing.T) {
	t.Parallel()
	from, to := manySeeds(9) // CI runs three, one for each node that may be lost
	for seed := from; seed < to; seed++ {
		synctest.Test(t, func(t *testing.T) {
			w := deferringWorld(t, seed)
			w.c.Net.SetLatency(time.Duration(1+seed*7%60) * time.Millisecond)
			w.stop(2)
			rec := w.createOnAll()
			time.Sleep(time.Duration(seed%7) * patience) // virtual time
			if lost := int(seed % 3); lost < 2 {
				w.crash(lost)
			}
			third := w.c.Nodes[2]
			third.Start()
			if seed%2 == 0 {
				if err := third.Host.Join(rec.Structure, id.Node{}); err != nil {
					t.Fatal(err)
				}
			}
			w.c.Wait(time.Minute, "one replica on the third node, which votes", func() bool {
				st, _ := third.Host.GroupStatus(rec.Structure)
				return st.Voter && st.Leader != 0 && st.Applied > 0 && len(st.Voters) == 3 && len(third.Host.Groups()) == 2
			})
		})
	}
}

// TestLostVoterIsNotRecreated: a first voter that has run must not come back without its votes and log.
func TestLostVoterIsNotRecreated(t *testing.T) {
	t.Parallel()
	for _, deferred := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := deferringWorld(t, 1)
			third := w.c.Nodes[2]
			if deferred {
				w.stop(2)
			}
			rec := w.createOnAll()
			w.stop(0)
			if deferred {
				third.Start()
			}
			w.c.Wait(time.Minute, "a leader elected with the third node", func() bool { return w.leads(rec.Group()) })
			if err := third.Host.RemoveEnded(t.Context(), rec.Group()); err != nil {
				t.Fatal(err)
			}
			w.stop(2)
			third.Start()
			time.Sleep(5 * patience) // virtual time
			if st, here := third.Host.GroupStatus(rec.Structure); here {
				t.Errorf("deferred %v: replica %d was created again", deferred, st.Replica)
			}
		})
	}
}
