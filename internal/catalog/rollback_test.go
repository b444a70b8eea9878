package catalog_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestRolledBackCatalogDeletesNothing: the catalog's disk goes back to before a structure was created, and the
// ID is created again. The later incarnation is then no proof that the earlier one was deleted.
func TestRolledBackCatalogDeletesNothing(t *testing.T) {
	t.Parallel()
	for name, holders := range map[string][]int{"with a leader": {1}, "without a leader": {1, 2, 3}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, s := newWorld(t, 4, 1), rig.Structure(5)
				w.found(1)
				image := w.c.Nodes[0].FS.CrashClone(memfs.KeepAll)
				if err := w.bornOn(0, s, holders...); err != nil {
					t.Fatal(err)
				}
				w.commits(w.reader(1, s), "acknowledged")
				for i := range w.c.Nodes {
					w.stop(i)
				}
				w.c.Nodes[0].FS = image
				w.c.Nodes[0].Start()
				if err := errors.Join(w.bornOn(0, rig.Structure(6), 0), w.bornOn(0, s, 0)); err != nil {
					t.Fatal(err)
				}
				w.c.Nodes[1].Start()
				late := w.reader(1, s)
				time.Sleep(2 * time.Minute)
				st, kept := w.c.Nodes[1].Host.GroupStatus(s)
				if !kept || st.Deleted || st.Commits != 1 {
					t.Fatalf("the earlier incarnation is lost: %+v", st)
				}
				if _, reported := w.on(1).svc.Duplicates()[st.Group]; reported != (len(holders) == 1) {
					t.Errorf("reported as a duplicate with a leader: %v", reported)
				}
				if got := w.on(0).svc.Duplicates(); len(got) > 0 {
					t.Errorf("the recorded incarnation is reported: %v", got)
				}
				late.mu.Lock()
				defer late.mu.Unlock()
				if !st.IsLeader && !errors.Is(errors.Join(late.errs...), api.ErrOtherLife) {
					t.Errorf("the subscriber was told %v", late.errs)
				}
			})
		})
	}
}
