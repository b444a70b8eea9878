//go:build system

package standby

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// restartPrimary brings back the site that losePrimary has stopped.
func (s *sites) restartPrimary() {
	s.t.Helper()
	s.Heal()
	for i := range s.Len() {
		if s.layout[i] == 'a' {
			s.must(s.Start(i))
		}
	}
}

// warnedAbout lists the structures for which a node reports replica_superseded.
func (s *sites) warnedAbout(i int) (names []string) {
	for _, c := range s.Node(i).Status().Conditions {
		if c.Kind == copycat.ConditionReplicaSuperseded {
			names = append(names, c.StructureName)
		}
	}
	return names
}

// saveSuperseded is copycat backup -superseded on a running node.
func (s *sites) saveSuperseded(i int, selection operator.ShelfSelection) (operator.ShelfPlan, []byte, error) {
	s.t.Helper()
	ctx, node := s.Operator(s.within(time.Minute), i)
	plan, err := operator.PlanSuperseded.Call(ctx, node, selection)
	if err != nil {
		return plan, nil, err
	}
	stream, err := operator.BackupSuperseded.Open(ctx, node, plan.Locals, nil)
	s.must(err)
	data, err := io.ReadAll(stream)
	s.must(err)
	return plan, data, stream.Close()
}

func (s *sites) restoreAs(backup []byte, name, as string) {
	s.t.Helper()
	opt := copycat.RestoreOptions{Structures: []copycat.ID{*copycat.NamedID(name)}, Names: []string{name, as}}
	_, err := copycat.RestoreStructure(s.within(time.Minute), s.Node(0), bytes.NewReader(backup), copycat.NamedID(as), opt)
	s.must(err)
}

func TestOnlyCopiesWithLostChangesAreKept(t *testing.T) {
	runSites(t, "aabb", func(s *sites) {
		busy := s.open("busy")
		for i := range s.Len() {
			s.put(s.openOn(i, "idle"), 1)
			s.put(s.openOn(i, "busy"), 60) // together they cause a snapshot
		}
		s.must(s.await(0, "busy", time.Minute))
		s.must(s.await(0, "idle", time.Minute))
		time.Sleep(10 * time.Second)
		s.CutWhere("the link", s.across)
		_, err := busy.Put(s.within(time.Minute), "lost", 1)
		s.must(err)
		s.put(s.open("uncrossed"), 1)
		s.takeOver()
		s.put(s.openOn(3, "busy"), 20) // the surviving log passes the lost one in length

		// With two nodes the promoted site has one voter, so it removes nothing yet.
		time.Sleep(30 * time.Second)
		kept := len(s.Node(2).Status().Superseded) + len(s.Node(3).Status().Superseded)
		if warned := slices.Concat(s.warnedAbout(2), s.warnedAbout(3)); len(warned) > 0 || kept == 0 {
			t.Errorf("the promoted site keeps %d replicas, and warns about %q", kept, warned)
		}
		survey, err := s.inner(3).Survey()
		s.must(err)
		page := clusterstatus.Merge(survey)
		promoted := slices.ContainsFunc(page.Events, func(e clusterstatus.Event) bool { return e.Kind == "site promoted" && e.Node == page.SeenFrom })
		if !promoted || page.Totals.Degraded != 3 || page.Standby.Missing != 3 || page.Standby.Lag != nil {
			t.Errorf("the page has the event: %t, %+v, %+v", promoted, page.Totals, page.Standby)
		}

		s.restartPrimary()
		time.Sleep(2 * time.Minute)
		for i := range 2 {
			if warned := s.warnedAbout(i); !slices.Contains(warned, "busy") || slices.Contains(warned, "idle") {
				t.Errorf("node %d of the old site warns about %q", i, warned)
			}
		}
		_, backup, err := s.saveSuperseded(0, operator.ShelfSelection{})
		s.must(err)
		s.restoreAs(backup, "busy", "before")
		if _, err := s.open("before").Get(s.within(time.Minute), "lost"); err != nil {
			t.Errorf("the lost key is not in the backup: %v", err)
		}

		// Only the superseded catalog knows the name of a structure whose creation was lost.
		info, err := copycat.VerifyBackup(t.Context(), bytes.NewReader(backup), copycat.RestoreOptions{})
		s.must(err)
		var names []string
		for _, saved := range info.Structures {
			names = append(names, saved.Name)
		}
		if !slices.Contains(names, "uncrossed") {
			t.Errorf("the backup has %q", names)
		}
		s.restoreAs(backup, "uncrossed", "rescued")
	})
}

func TestSubsumedCopiesAreRemovedOnceTheGroupsHaveGrown(t *testing.T) {
	long.Only(t)
	runSites(t, "aabb", func(s *sites) {
		var maps []*kv.Map[int]
		for i := range s.Len() {
			maps = append(maps, s.openOn(i, "orders"))
			s.put(maps[i], 1)
		}
		time.Sleep(10 * time.Second)
		s.CutWhere("the link", s.across)
		s.put(maps[0], 1)
		s.takeOver()
		inPromotedSite := func() int { return len(s.Node(2).Status().Superseded) + len(s.Node(3).Status().Superseded) }
		time.Sleep(16 * time.Minute)
		if inPromotedSite() == 0 {
			t.Error("the second copy of a structure with one voter was removed")
		}
		s.restartPrimary()
		time.Sleep(16 * time.Minute)
		if left := inPromotedSite(); left > 0 {
			t.Errorf("the promoted site still keeps %d replicas", left)
		}
		if kept, warned := s.Node(0).Status().Superseded, s.warnedAbout(0); len(kept) != 2 || !slices.Contains(warned, "orders") {
			t.Errorf("the node with a lost change keeps %v, and warns about %q", kept, warned)
		}
	})
}

func TestSupersededStoreIsSavedWholeOrRefused(t *testing.T) {
	long.Only(t)
	runSites(t, "aab", func(s *sites) {
		store := s.fillStore()
		s.put(s.open("orders"), 1)
		s.must(s.await(0, "orders", time.Minute))
		s.CutWhere("the link", s.across)
		for k := range 10 {
			_, err := store.Put(s.within(time.Minute), fmt.Sprint("lost", k), nil)
			s.must(err)
		}
		s.takeOver()
		s.restartPrimary()
		time.Sleep(time.Minute)

		onlyStore := operator.ShelfSelection{Structures: []copycat.ID{*copycat.NamedID("store")}}
		plan, backup, err := s.saveSuperseded(0, onlyStore)
		s.must(err)
		s.restoreAs(backup, "store", "before")
		before, err := sharded.Open[[]byte](s.within(2*time.Minute), s.Node(0), "before")
		s.must(err)
		if keys, err := s.count(before); err != nil || keys != storeKeys+10 {
			t.Errorf("the saved store has %d keys: %v", keys, err)
		}

		ctx, node := s.Operator(s.within(time.Minute), 0)
		lastShard := plan.Locals[len(plan.Locals)-1:]
		_, err = operator.PurgeLeftovers.Call(ctx, node, operator.PurgeRequest{NodeID: s.Node(0).Status().NodeID, Locals: lastShard})
		s.must(err)
		if _, _, err := s.saveSuperseded(0, onlyStore); err == nil || !strings.Contains(err.Error(), "shard 1 of 2 is missing") {
			t.Errorf("a store without one shard: %v", err)
		}
		plan, backup, err = s.saveSuperseded(0, operator.ShelfSelection{})
		if s.must(err); len(plan.Locals) != 1 || len(plan.LeftOut) != 1 {
			t.Errorf("the plan for everything else is %+v", plan)
		}
		s.restoreAs(backup, "orders", "other")
	})
}
