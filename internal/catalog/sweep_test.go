package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestSweepSettlesSomeAtOnce: births that came to nothing have left forty prepared
// replicas, and the catalog takes its time. Sixteen at a time are asked about, no
// more, and when it answers all are gone soon, but for the one that was born.
func TestSweepSettlesSomeAtOnce(t *testing.T) {
	run(t, func(t *testing.T, s *Service, e *fakeEngine) {
		rec, err := s.Create(t.Context(), structure(1), api.Options{}, alone(1))
		if err != nil {
			t.Fatal(err)
		}
		var token api.Token
		for won, born := range e.started() {
			token = won
			if born != rec.Incarnation {
				t.Fatalf("started as %s, born as %s", born, rec.Incarnation)
			}
		}
		const left = 40
		e.set(func() {
			e.deaf = true
			// As if nobody had told this node of the birth.
			delete(e.begun, token)
			e.prepared[token] = api.Genesis{Group: id.Group{Structure: structure(1)}, Members: rec.Members, Token: token}
			for n := range left {
				g := api.Genesis{Group: id.Group{Structure: structure(uint64(n + 2))}, Members: rec.Members, Token: api.Token{1: byte(n + 1), 2: 77}}
				e.prepared[g.Token] = g
			}
		})
		held := func() (n int) {
			e.set(func() { n = len(e.held) })
			return n
		}
		for began := time.Now(); held() == 0; time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatal("nobody asks about what is left")
			}
		}
		synctest.Wait()
		if n := held(); n != 16 {
			t.Errorf("asked about %d at the same time, not 16", n)
		}
		e.set(func() { e.deaf = false })
		began := time.Now()
		for len(e.Prepared()) > 0 {
			if time.Since(began) > 2*s.cfg.Patience {
				t.Fatalf("%d are left", len(e.Prepared()))
			}
			time.Sleep(10 * time.Millisecond)
		}
		if born := e.started(); len(born) != 1 || born[token] != rec.Incarnation {
			t.Errorf("started: %v", born)
		}
	})
}

// TestSweepOnAFailedDisk: a replica was prepared, and its disk has failed, so that it cannot be
// started. The catalog has a commit for it now and then, and not with every sweep.
func TestSweepOnAFailedDisk(t *testing.T) {
	run(t, func(t *testing.T, s *Service, e *fakeEngine) {
		e.set(func() { e.failed = errors.New("the disk has failed") })
		rec, err := s.Create(t.Context(), structure(1), api.Options{}, alone(1))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		_, index, err := s.follower.localRecord(rec.Structure)
		if commits := index - rec.Incarnation.Birth; err != nil || commits == 0 || commits > 6 {
			t.Errorf("%d commits within a minute, %v", commits, err)
		}
		e.set(func() { e.failed = nil })
		time.Sleep(2 * s.cfg.Patience)
		if e.started()[rec.Token] != rec.Incarnation {
			t.Error("it does not start on a disk that is well again")
		}
	})
}

// TestSweepAsksAboutAll: a node has lost the leaders of more groups than it may ask
// about at once, for good. Behind them is one that was deleted while the node was
// away, and a subscription waits for another one: both are found out about soon.
func TestSweepAsksAboutAll(t *testing.T) {
	trio(t, func(t *testing.T, _ *Service, e *countingEngine, d *livesDirectory, holders []*Service, _ []*fakeEngine) {
		const lost = 40 * perSweep
		holder := holders[0]
		d.set(Incarnation, holder.cfg.Node)
		deleted := mustCommit(t, holder, create(lost+1, 1, 0)).Record.Group()
		awaited := mustCommit(t, holder, create(lost+2, 2, 0)).Record.Group()
		for _, g := range []id.Group{deleted, awaited} {
			mustCommit(t, holder, deleteCommand{structure: g.Structure, birth: g.Incarnation.Birth})
		}
		e.set(func() {
			for i := range uint64(lost) {
				e.groups = append(e.groups, &api.GroupStatus{Group: id.Group{Structure: structure(i + 1), Incarnation: id.Incarnation{Birth: 1}}})
			}
			e.groups = append(e.groups, &api.GroupStatus{Group: deleted})
			e.waiting = []id.Structure{awaited.Structure}
		})
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		e.set(func() {
			if !slices.Equal(e.removed, []id.Group{deleted}) || !slices.Equal(e.givenUp, []id.Structure{awaited.Structure}) {
				t.Errorf("after two minutes: removed %v, given up %v; want %v and %s", e.removed, e.givenUp, deleted, awaited.Structure)
			}
		})
	})
}

// TestAwaitedStructureIsCheckedAtTheNextSweep: Open has found a deleted structure in stale gossip, and waits for it.
func TestAwaitedStructureIsCheckedAtTheNextSweep(t *testing.T) {
	trio(t, func(t *testing.T, s *Service, e *countingEngine, d *livesDirectory, holders []*Service, _ []*fakeEngine) {
		holder := holders[0]
		d.set(Incarnation, holder.cfg.Node)
		g := mustCommit(t, holder, create(1, 1, 0)).Record.Group()
		mustCommit(t, holder, deleteCommand{structure: g.Structure, birth: g.Incarnation.Birth})
		time.Sleep(s.cfg.Patience) // the first sweeps come sooner
		e.set(func() { e.waiting = []id.Structure{g.Structure} })
		time.Sleep(2 * s.cfg.Patience / sweepsPerPatience)
		synctest.Wait()
		if waiting := e.Waiting(); len(waiting) != 0 {
			t.Errorf("after two sweeps, the node still waits for %v", waiting)
		}
	})
}

// countingNetwork counts the RPCs that it passes on.
type countingNetwork struct {
	fakeNetwork
	calls atomic.Int64
}

func (n *countingNetwork) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	n.calls.Add(1)
	return n.fakeNetwork.Call(ctx, to, method, request)
}

// TestAwaitedStructuresCostFewLookups: subscriptions wait for structures that are not deleted, but unreachable.
func TestAwaitedStructuresCostFewLookups(t *testing.T) {
	for awaited, want := range map[uint64]int64{1: 6, 1000: 60 * perSweep} {
		t.Run(fmt.Sprint(awaited), func(t *testing.T) {
			trio(t, func(t *testing.T, _ *Service, _ *countingEngine, d *livesDirectory, holders []*Service, _ []*fakeEngine) {
				d.set(Incarnation, holders[0].cfg.Node)
				network := &countingNetwork{fakeNetwork: fakeNetwork{holders[0].cfg.Node: holders[0]}}
				e := &countingEngine{fakeEngine: newFakeEngine()}
				e.holds = false
				defer e.close()
				s, err := New(Config{Node: nodeID(4), Engine: e, Network: network, Directory: d, Clock: wallClock{}})
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = s.Close() }()
				time.Sleep(s.cfg.Patience) // the first sweeps come sooner
				e.set(func() {
					for i := range awaited {
						e.waiting = append(e.waiting, structure(i+1))
					}
				})
				time.Sleep(time.Minute)
				if got := network.calls.Load(); got < max(int64(awaited), 5) || got > want { // a stale answer is checked again after Patience
					t.Errorf("%d lookups in a minute, want %d to %d", got, max(awaited, 5), want)
				}
			})
		})
	}
}

// TestGroupIsDueOnce: a group of which a replica is here, and a copy that was set aside, is asked about once.
func TestGroupIsDueOnce(t *testing.T) {
	t.Parallel()
	twice, once := id.Group{Structure: structure(1)}, id.Group{Structure: structure(2)}
	now := time.Unix(1, 0)
	at := map[id.Group]time.Time{twice: now, once: now}
	got := slices.Concat(slices.Collect(due(at, []id.Group{twice, once, twice}, now, time.Second, time.Second))...)
	if want := []id.Group{twice, once}; !slices.Equal(got, want) {
		t.Errorf("due: %v, want %v", got, want)
	}
}

// TestFailedRemovalIsNotDone: the replica of a deleted structure cannot be removed. That does not count as
// a deletion, for which a sweep would go on to ask about more; and the next check removes it.
func TestFailedRemovalIsNotDone(t *testing.T) {
	trio(t, func(t *testing.T, s *Service, e *countingEngine, d *livesDirectory, holders []*Service, _ []*fakeEngine) {
		holder := holders[0]
		d.set(Incarnation, holder.cfg.Node)
		g := mustCommit(t, holder, create(1, 1, 0)).Record.Group()
		mustCommit(t, holder, deleteCommand{structure: g.Structure, birth: g.Incarnation.Birth})
		failed := errors.New("the disk has failed")
		e.set(func() { e.refusal = failed })
		if deleted, err := s.sweeper.checkLeaderless(g); deleted || !errors.Is(err, failed) {
			t.Errorf("on a failed disk: deleted %t, %v", deleted, err)
		}
		e.set(func() { e.refusal = nil })
		if deleted, err := s.sweeper.checkLeaderless(g); !deleted || err != nil || !slices.Equal(e.removed, []id.Group{g}) {
			t.Errorf("on a disk that is well again: deleted %t, %v, removed %v", deleted, err, e.removed)
		}
	})
}
