package catalog

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// returnedEngine is that of a node which comes back, with replicas of groups that
// were rebuilt meanwhile.
type returnedEngine struct {
	*countingEngine
	later      id.Incarnation // of all groups, on node 2
	superseded int
}

// Lives waits in vain for any node but the second.
func (e *returnedEngine) Lives(ctx context.Context, node id.Node, _ id.Structure) (id.Incarnation, error) {
	if node != nodeID(2) {
		<-ctx.Done()
		return id.Incarnation{}, ctx.Err()
	}
	time.Sleep(100 * time.Millisecond)
	return e.later, nil
}

func (e *returnedEngine) Supersede(ctx context.Context, g id.Group, _ id.Incarnation) error {
	e.set(func() { e.superseded++ })
	return e.RemoveEnded(ctx, g) // not listed any more
}

// rebuiltDirectory knows of a later life of each structure, on a node that is silent
// and on the second one, and of nobody who has the catalog.
type rebuiltDirectory struct {
	fakeDirectory
	later   id.Incarnation
	rebuilt map[id.Structure]id.Incarnation
	looks   atomic.Int64 // at single structures
}

func (d *rebuiltDirectory) Rebuilt() map[id.Structure]id.Incarnation { return d.rebuilt }
func (d *rebuiltDirectory) Incarnations(id.Structure) map[id.Node]id.Incarnation {
	d.looks.Add(1)
	return map[id.Node]id.Incarnation{nodeID(0): d.later, nodeID(2): d.later}
}

// TestYieldToRebuilt: a node comes back, and an operator has rebuilt all that it has
// replicas of. Others that come back with it are a majority of what was, and take
// changes that are lost: so its replicas are set aside within seconds, also if the
// catalog does not answer, and is to be asked about a birth.
func TestYieldToRebuilt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := &returnedEngine{countingEngine: &countingEngine{fakeEngine: newFakeEngine()}, later: id.Incarnation{Birth: 1, Recovery: 7}}
		e.holds = false
		d := &rebuiltDirectory{later: e.later, rebuilt: make(map[id.Structure]id.Incarnation)}
		const all = 1000
		for i := range uint64(all) {
			s := structure(i + 1)
			d.rebuilt[s] = e.later
			e.groups = append(e.groups, &api.GroupStatus{Group: id.Group{Structure: s, Incarnation: id.Incarnation{Birth: 1}}, Leader: 1})
		}
		e.prepared[token(1)] = api.Genesis{Group: id.Group{Structure: structure(all + 1)}, Members: members(1), Token: token(1)}
		s, err := New(Config{Node: nodeID(1), Engine: e, Network: fakeNetwork{}, Directory: d, Clock: wallClock{}})
		if err != nil {
			t.Fatal(err)
		}
		defer e.close()
		defer s.Close()
		time.Sleep(15 * time.Second)
		synctest.Wait()
		e.set(func() {
			if e.superseded != all {
				t.Errorf("%d of %d replicas were set aside", e.superseded, all)
			}
		})
	})
}

// TestNoLookAtWhatAllHaveRebuilt: an operator has rebuilt every structure, and all
// nodes have the later lives by now. That stays so for good, and each second a node
// looks whether it has an earlier one: not at each structure by itself.
func TestNoLookAtWhatAllHaveRebuilt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		life := id.Incarnation{Birth: 1, Recovery: 7}
		e := &countingEngine{fakeEngine: newFakeEngine()}
		e.holds = false
		e.groups = append(e.groups, &api.GroupStatus{Group: id.Group{Structure: structure(1), Incarnation: life}, Leader: 1})
		d := &rebuiltDirectory{later: life, rebuilt: map[id.Structure]id.Incarnation{structure(1): life}}
		s, err := New(Config{Node: nodeID(1), Engine: e, Network: fakeNetwork{}, Directory: d, Clock: wallClock{}})
		if err != nil {
			t.Fatal(err)
		}
		defer e.close()
		defer s.Close()
		s.sweeper.yieldToRebuilt()
		if n := d.looks.Load(); n != 0 {
			t.Errorf("it looked %d times", n)
		}
	})
}
