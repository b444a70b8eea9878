package copycat

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

const sampleID = "01CFR5R4JJE9KNRAJFFEAQ2SAJ"

func newList(t testing.TB, cc CopyCat, id string) *nodetest.List {
	t.Helper()
	return newListBy(t, cc, id, nil)
}

// newListBy is newList with something in front of its provider.
func newListBy(t testing.TB, cc CopyCat, id string, wrap func(SnapshotProvider) SnapshotProvider) *nodetest.List {
	t.Helper()
	l, err := nodetest.Subscribe(t, cc.SubscribeToDataStructureWithStringID, id, wrap)
	if err != nil {
		t.Fatalf("subscribe: %v", err)
	}
	return l
}

// testConfig is a node on loopback with ports of its own.
func testConfig(t testing.TB, dc string, peers ...string) *Config {
	return &Config{
		Hostname: "127.0.0.1", CopyCatDataDir: t.TempDir(), DataCenter: dc, PeersToContact: peers,
		Profile: Local, JoinTimeout: time.Minute,
	}
}

func start(t testing.TB, cfg *Config) CopyCat {
	t.Helper()
	cc, err := NewCopyCat(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cc.Shutdown)
	return cc
}

// waitStatus waits until a node's status satisfies cond.
func waitStatus(t testing.TB, cc CopyCat, what string, cond func(Status) bool) {
	t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for tick := time.NewTicker(20 * time.Millisecond); !cond(cc.Status()); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatalf("not within two minutes: %s; status %+v", what, cc.Status())
		}
	}
}

func structure(s Status, id string) (StructureStatus, bool) {
	for _, st := range s.Structures {
		if st.ID.String() == id && st.Role != "prepared" {
			return st, true
		}
	}
	return StructureStatus{}, false
}

// hasVoters reports whether a replica knows of n voters, any majority of which
// will do: the change to them is over.
func hasVoters(st StructureStatus, n int) bool { return len(st.Voters) == n && !st.Joint }

// TestSingleNode is the embedded default: a lone node works at once.
func TestSingleNode(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "here")
	cc := start(t, cfg)
	l := newList(t, cc, sampleID)
	for i := range 100 {
		l.Propose <- fmt.Append(nil, i)
	}
	l.WaitFor(100)
	cc.Shutdown()
	<-l.Done
	if errs := l.Errors(); len(errs) > 0 {
		t.Errorf("errors: %v", errs)
	}
	cc = start(t, cfg)
	l = newList(t, cc, sampleID)
	l.WaitFor(100)
	for i, line := range l.All() {
		if line != fmt.Sprint(i) {
			t.Fatalf("line %d is %q after the restart", i, line)
		}
	}
	close(l.Propose)
	<-l.Done
}
