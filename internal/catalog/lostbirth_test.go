package catalog

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// countingEngine notes what is removed and given up.
type countingEngine struct {
	*fakeEngine
	groups  []*api.GroupStatus // replicas here
	waiting []id.Structure     // what is waited for here
	removed []id.Group
	givenUp []id.Structure
	refusal error // of removals
}

func (e *countingEngine) Statuses() iter.Seq[*api.GroupStatus] {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Values(slices.Clone(e.groups))
}

func (e *countingEngine) Waiting() []id.Structure {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.waiting)
}

func (e *countingEngine) RemoveEnded(_ context.Context, g id.Group) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.refusal != nil {
		return e.refusal
	}
	e.removed = append(e.removed, g)
	e.groups = slices.DeleteFunc(e.groups, func(st *api.GroupStatus) bool { return st.Group == g })
	return nil
}

func (e *countingEngine) GiveUp(s id.Structure, deleted func() bool) {
	if !deleted() {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.givenUp = append(e.givenUp, s)
	e.waiting = slices.DeleteFunc(e.waiting, func(w id.Structure) bool { return w == s })
}

// livesDirectory is a directory that a test changes.
type livesDirectory struct {
	mu    sync.Mutex
	nodes []id.Node
	life  id.Incarnation
}

func (d *livesDirectory) set(life id.Incarnation, nodes ...id.Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.life, d.nodes = life, nodes
}

func (d *livesDirectory) Holders(id.Structure) []id.Node {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.nodes
}

func (d *livesDirectory) Incarnations(id.Structure) map[id.Node]id.Incarnation {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := make(map[id.Node]id.Incarnation)
	for _, n := range d.nodes {
		out[n] = d.life
	}
	return out
}

func (d *livesDirectory) Rebuilt() map[id.Structure]id.Incarnation {
	d.mu.Lock()
	defer d.mu.Unlock()
	return map[id.Structure]id.Incarnation{ID: d.life}
}

func (*livesDirectory) Timeline() (number uint32, settled bool) { return 0, true }

// trio is a node without the catalog (node 1), and two holders that know
// nothing of each other (2 and 3): one that is behind, or of an old life of the
// catalog, and one that is not.
func trio(t *testing.T, f func(t *testing.T, s *Service, e *countingEngine, d *livesDirectory, holders []*Service, engines []*fakeEngine)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network, d := fakeNetwork{}, &livesDirectory{}
		var engines []*fakeEngine
		var services []*Service
		mine := &countingEngine{fakeEngine: newFakeEngine()}
		mine.holds = false
		engines = append(engines, mine.fakeEngine, newFakeEngine(), newFakeEngine())
		for i, e := range []Engine{mine, engines[1], engines[2]} {
			node := nodeID(uint64(i + 1))
			s, err := New(Config{Node: node, Engine: e, Network: network, Directory: d, Clock: wallClock{}})
			if err != nil {
				t.Fatal(err)
			}
			network[node] = s
			services = append(services, s)
		}
		defer func() {
			for i, s := range services {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
				engines[i].close()
			}
		}()
		synctest.Wait()
		f(t, services[0], mine, d, services[1:], engines[1:])
	})
}

func mustCommit(t *testing.T, s *Service, c command) Result {
	t.Helper()
	res, err := s.follower.commit(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// TestRebuiltCatalogIsTold: what a leader has told the old catalog, it tells the
// rebuilt one too, though nothing has changed and a holder of the old life still
// answers.
func TestRebuiltCatalogIsTold(t *testing.T) {
	trio(t, func(t *testing.T, s *Service, _ *countingEngine, d *livesDirectory, holders []*Service, engines []*fakeEngine) {
		old, rebuilt := holders[0], holders[1]
		mustCommit(t, old, advanceCommand{by: 10})
		mustCommit(t, rebuilt, advanceCommand{by: recoveryGap})
		g := api.GroupStatus{
			Group: id.Group{Structure: structure(5), Incarnation: id.Incarnation{Birth: 7}}, IsLeader: true,
			Voters: members(3), Applied: 20, Options: api.Options{Voters: 3},
		}
		groups := slices.Values([]*api.GroupStatus{&g})
		d.set(Incarnation, old.cfg.Node)
		st := newSweepState()
		tell := func() {
			t.Helper()
			st.budget = perSweep
			if err := s.sweeper.describeAll(st, groups, id.Incarnation{}); err != nil {
				t.Fatal(err)
			}
		}
		tell()
		if rec, _, err := old.follower.localRecord(structure(5)); err != nil || rec.Group() != g.Group {
			t.Fatalf("the old catalog has %+v, %v", rec, err)
		}
		engines[0].set(func() { engines[0].deaf = true }) // the old life has no quorum any more
		d.set(id.Incarnation{Birth: Incarnation.Birth, Recovery: 1 << 16}, old.cfg.Node, rebuilt.cfg.Node)
		tell()
		if rec, _, err := rebuilt.follower.localRecord(structure(5)); err != nil || rec.Group() != g.Group {
			t.Fatalf("the rebuilt catalog has %+v, %v", rec, err)
		}
		index := rebuilt.follower.machine.Index()
		if tell(); rebuilt.follower.machine.Index() != index {
			t.Error("told again without need")
		}
		// Another life beside the one that is led here is nothing to pass over.
		other := g
		other.Group = id.Group{Structure: structure(6), Incarnation: id.Incarnation{Birth: 8}}
		d.set(id.Incarnation{Birth: Incarnation.Birth, Recovery: 1 << 16}, rebuilt.cfg.Node)
		if res := mustCommit(t, rebuilt, create(6, 1, rebuilt.follower.machine.Index())); res.Outcome != Created {
			t.Fatal(res.Outcome)
		}
		if err := s.sweeper.sendDescription(&other, description{life: other.Group.Incarnation, voters: other.Voters, options: other.Options}, false); !errors.Is(err, ErrDeleted) {
			t.Errorf("told of a life before the catalog's: %v", err)
		}
	})
}

// TestBirthInTheLostTailIsKept: a structure that was born in the part of the log
// that the rebuilt catalog has lost, and then once more, keeps its replicas.
func TestBirthInTheLostTailIsKept(t *testing.T) {
	trio(t, func(t *testing.T, s *Service, e *countingEngine, d *livesDirectory, holders []*Service, _ []*fakeEngine) {
		rebuilt := holders[1]
		d.set(Incarnation, rebuilt.cfg.Node)
		mustCommit(t, rebuilt, advanceCommand{by: recoveryGap})
		res := mustCommit(t, rebuilt, create(5, 1, rebuilt.follower.machine.Index()))
		if res.Outcome != Created {
			t.Fatal(res.Outcome)
		}
		lost := id.Group{Structure: structure(5), Incarnation: id.Incarnation{Birth: 100}}
		if _, err := s.sweeper.checkLeaderless(lost); err == nil || len(e.removed) > 0 {
			t.Errorf("born at %d, and again at %d: %v, removed %v", lost.Incarnation.Birth, res.Index, err, e.removed)
		}
		ended := res.Record.Group()
		mustCommit(t, rebuilt, deleteCommand{structure: structure(5), birth: res.Index})
		mustCommit(t, rebuilt, create(5, 2, rebuilt.follower.machine.Index()))
		if _, err := s.sweeper.checkLeaderless(ended); err != nil || !slices.Equal(e.removed, []id.Group{ended}) {
			t.Errorf("what was deleted before: %v, removed %v", err, e.removed)
		}
	})
}

// TestGiveUpIsConfirmed: a holder that is behind says that a structure was
// deleted, which has been created anew since.
func TestGiveUpIsConfirmed(t *testing.T) {
	trio(t, func(t *testing.T, s *Service, e *countingEngine, d *livesDirectory, holders []*Service, engines []*fakeEngine) {
		behind, fresh := holders[0], holders[1]
		for _, h := range holders {
			born := mustCommit(t, h, create(5, 1, 0))
			mustCommit(t, h, deleteCommand{structure: structure(5), birth: born.Index})
		}
		next := create(5, 2, fresh.follower.machine.Index())
		next.strict, next.after = true, 1
		again := mustCommit(t, fresh, next)
		if again.Outcome != Created {
			t.Fatal(again.Outcome)
		}
		engines[0].set(func() { engines[0].deaf = true })
		d.set(Incarnation, behind.cfg.Node, fresh.cfg.Node)
		for range 2 { // whichever is asked first
			if _, err := s.sweeper.checkAwaited(structure(5)); err != nil {
				t.Fatal(err)
			}
		}
		if len(e.givenUp) > 0 {
			t.Error("given up what was created anew")
		}
		mustCommit(t, fresh, deleteCommand{structure: structure(5), birth: again.Index})
		if _, err := s.sweeper.checkAwaited(structure(5)); err != nil || len(e.givenUp) != 1 {
			t.Errorf("what is deleted: %v, given up %v", err, e.givenUp)
		}
	})
}

// TestBirthIsConfirmed: a holder that is behind says that a structure was
// deleted, which has been created anew since, or that it lives, which has been
// deleted since. Neither is what a caller is told.
func TestBirthIsConfirmed(t *testing.T) {
	trio(t, func(t *testing.T, s *Service, e *countingEngine, d *livesDirectory, holders []*Service, engines []*fakeEngine) {
		behind, fresh := holders[0], holders[1]
		ask := func(what string, check func()) {
			t.Helper()
			for range 2 { // whichever is asked first
				check()
				if t.Failed() {
					t.Fatal(what)
				}
			}
		}
		pick := func([]id.Node) []id.Node { return []id.Node{s.cfg.Node} }
		var born uint64
		for _, h := range holders {
			born = mustCommit(t, h, create(5, 1, 0)).Index
			mustCommit(t, h, deleteCommand{structure: structure(5), birth: born})
		}
		next := create(5, 2, fresh.follower.machine.Index())
		next.strict, next.after = true, born
		again := mustCommit(t, fresh, next)
		engines[0].set(func() { engines[0].deaf = true })
		d.set(Incarnation, behind.cfg.Node, fresh.cfg.Node)
		ask("created anew", func() {
			if rec, err := s.Confirm(t.Context(), structure(5)); err != nil || rec.Incarnation.Birth != again.Index {
				t.Errorf("confirmed as %+v, %v", rec, err)
			}
			if rec, err := s.Birth(t.Context(), structure(5), api.Options{}, pick); err != nil || rec.Incarnation.Birth != again.Index {
				t.Errorf("a late subscriber: %+v, %v", rec, err)
			}
		})
		engines[0].set(func() { engines[0].deaf = false })
		live := create(6, 3, fresh.follower.machine.Index())
		for _, h := range holders {
			live.basis = h.follower.machine.Index()
			mustCommit(t, h, live)
		}
		rec, _ := fresh.follower.machine.Record(structure(6))
		mustCommit(t, fresh, deleteCommand{structure: structure(6), birth: rec.Incarnation.Birth})
		engines[0].set(func() { engines[0].deaf = true })
		ask("deleted", func() {
			if _, err := s.Confirm(t.Context(), structure(6)); !errors.Is(err, ErrDeleted) {
				t.Errorf("confirmed: %v", err)
			}
			if _, err := s.Confirm(t.Context(), structure(7)); !errors.Is(err, ErrUnknown) {
				t.Errorf("what never was: %v", err)
			}
		})
		if rec, err := s.Create(t.Context(), structure(6), api.Options{}, pick); err != nil || rec.Structure != structure(6) {
			t.Errorf("created anew what a holder that is behind takes for living: %v", err)
		}
	})
}

// TestCreatedAnewByWhoIsBehind: a node's own replica of the catalog is behind, and knows
// the last deletion but one. The structure is created anew all the same.
func TestCreatedAnewByWhoIsBehind(t *testing.T) {
	trio(t, func(t *testing.T, _ *Service, _ *countingEngine, d *livesDirectory, holders []*Service, engines []*fakeEngine) {
		behind, fresh := holders[0], holders[1]
		d.set(Incarnation, fresh.cfg.Node)
		for _, h := range holders {
			born := mustCommit(t, h, create(5, 1, 0))
			mustCommit(t, h, deleteCommand{structure: structure(5), birth: born.Index})
		}
		next := create(5, 2, fresh.follower.machine.Index())
		next.strict, next.after = true, 1
		again := mustCommit(t, fresh, next)
		mustCommit(t, fresh, deleteCommand{structure: structure(5), birth: again.Index})
		engines[0].set(func() { engines[0].deaf = true })
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		rec, err := behind.Create(ctx, structure(5), api.Options{}, func([]id.Node) []id.Node { return []id.Node{behind.cfg.Node} })
		if err != nil || rec.Follows != again.Index {
			t.Errorf("created as %+v, %v", rec, err)
		}
	})
}

// TestAdvanceForgetsCreatesUnderWay: their tokens may have been abandoned in what was lost.
func TestAdvanceForgetsCreatesUnderWay(t *testing.T) {
	t.Parallel()
	m := NewMachine()
	mustApply(t, m, barrierCommand{})
	data, err := RecoveryCommand(0, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Apply(data); err != nil {
		t.Fatal(err)
	}
	if res := mustApply(t, m, create(1, 1, 1)); res.Outcome != Stale {
		t.Errorf("a create from before came to %s", res.Outcome)
	}
	if res := mustApply(t, m, create(1, 2, m.Index())); res.Outcome != Created {
		t.Errorf("a create from after came to %s", res.Outcome)
	}
}
