//go:build system

package integration

import (
	"runtime"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

const manyStructures = 500

// TestManyStructures has one node hold hundreds of structures: one proposal
// comes back on each, those without a subscription cost no goroutine, and a
// restart opens them all. It does not run beside other tests, since it counts
// goroutines and memory.
func TestManyStructures(t *testing.T) {
	long.Only(t)
	cfg := testConfig(t, "")
	cc := start(t, cfg)
	// What the catalog and the first structure start is not counted.
	works := newList(t, cc, sampleID)
	works.Propose <- []byte("x")
	works.WaitFor(1)
	goroutines, heap := runtime.NumGoroutine(), nodetest.HeapInUse()

	began := time.Now()
	ids := make([]*copycat.ID, manyStructures)
	lists := make([]*nodetest.List, manyStructures)
	nodetest.InParallel(32, manyStructures, func(i int) {
		var err error
		if ids[i], err = cc.NewDataStructureID(); err != nil {
			t.Error(err)
			return
		}
		lists[i] = listFrom(t, cc, ids[i].String())
		lists[i].Propose <- []byte(ids[i].String())
	})
	if t.Failed() {
		t.FailNow()
	}
	for _, l := range lists {
		l.WaitFor(1)
	}
	t.Logf("%d structures created, subscribed to and written in %s: %d goroutines and %d KiB of heap more",
		manyStructures, time.Since(began), runtime.NumGoroutine()-goroutines, (nodetest.HeapInUse()-heap)>>10)

	for _, l := range lists {
		close(l.Propose)
	}
	for i, l := range lists {
		<-l.Done
		if errs := l.Errors(); len(errs) > 0 {
			t.Errorf("structure %d: %v", i, errs)
		}
	}
	// The last goroutines of the subscriptions end just after their channels.
	waitStatus(t, cc, "no goroutine per structure", func(copycat.Status) bool { return runtime.NumGoroutine() <= goroutines+manyStructures/20 })
	t.Logf("without subscriptions: %d goroutines and %d KiB of heap more", runtime.NumGoroutine()-goroutines, (nodetest.HeapInUse()-heap)>>10)
	if st := cc.Status(); len(st.Structures) != manyStructures+2 {
		t.Errorf("%d structures in the status, want %d", len(st.Structures), manyStructures+2)
	}

	began = time.Now()
	cc.Shutdown()
	<-works.Done
	t.Logf("shut down in %s", time.Since(began))
	began = time.Now()
	cc = start(t, cfg)
	t.Logf("started again in %s", time.Since(began))
	nodetest.InParallel(32, manyStructures, func(i int) { lists[i] = listFrom(t, cc, ids[i].String()) })
	if t.Failed() {
		t.FailNow()
	}
	for i, l := range lists {
		l.WaitFor(1)
		if got := l.All(); len(got) != 1 || got[0] != ids[i].String() {
			t.Fatalf("structure %s holds %q", ids[i], got)
		}
	}
	t.Logf("subscribed to and read in %s", time.Since(began))
	began = time.Now()
	cc.Shutdown()
	for _, l := range lists {
		<-l.Done
	}
	t.Logf("shut down, with all subscriptions, in %s", time.Since(began))
}

// listFrom is newList for a goroutine that is not the test's own.
func listFrom(t testing.TB, cc copycat.CopyCat, id string) *nodetest.List {
	t.Helper()
	l, err := nodetest.Subscribe(t, cc.SubscribeToDataStructureWithStringID, id, nil)
	if err != nil {
		t.Errorf("subscribe: %v", err)
	}
	return l
}

// TestManyFromASecondNode subscribes to more structures at once, from a node
// that has none of them, than that node makes replicas of at a time.
func TestManyFromASecondNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const n = 150
		first := start(t, testConfig(t, ""))
		ids := make([]string, n)
		lists := make([]*nodetest.List, 2*n)
		nodetest.InParallel(32, n, func(i int) {
			id, err := first.NewDataStructureID()
			if err != nil {
				t.Error(err)
				return
			}
			ids[i] = id.String()
			lists[i] = listFrom(t, first, ids[i])
			lists[i].Propose <- []byte("from the first")
		})
		if t.Failed() {
			t.FailNow()
		}
		for _, l := range lists[:n] {
			l.WaitFor(1)
		}
		second := grow(t, first, "")
		nodetest.InParallel(32, n, func(i int) {
			lists[n+i] = listFrom(t, second, ids[i])
			lists[n+i].Propose <- []byte("from the second")
		})
		if t.Failed() {
			t.FailNow()
		}
		for i := range n {
			lists[i].WaitFor(2)
			lists[n+i].WaitFor(2)
			nodetest.SameLists(t, lists[i], lists[n+i])
		}
	})
}
