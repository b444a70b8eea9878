package integration

import (
	"os"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

func TestMain(m *testing.M) { os.Exit(nodetest.Run(m)) }

// waitStatus waits until a node's status satisfies cond.
func waitStatus(t testing.TB, cc copycat.CopyCat, what string, cond func(copycat.Status) bool) {
	t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for tick := time.NewTicker(20 * time.Millisecond); !cond(cc.Status()); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatalf("not within two minutes: %s; status %+v", what, cc.Status())
		}
	}
}

func structure(s copycat.Status, id string) (copycat.StructureStatus, bool) {
	for _, st := range s.Structures {
		if st.ID.String() == id && st.Role != "prepared" {
			return st, true
		}
	}
	return copycat.StructureStatus{}, false
}

// hasVoters reports whether a replica knows of n voters, any majority of which
// will do: the change to them is over.
func hasVoters(st copycat.StructureStatus, n int) bool { return len(st.Voters) == n && !st.Joint }

const sampleID = "01CFR5R4JJE9KNRAJFFEAQ2SAJ"

func newList(t testing.TB, cc copycat.CopyCat, id string) *nodetest.List {
	t.Helper()
	l, err := nodetest.Subscribe(t, cc.SubscribeToDataStructureWithStringID, id, nil)
	if err != nil {
		t.Fatalf("subscribe: %v", err)
	}
	return l
}

// testConfig is a node on loopback with ports of its own.
func testConfig(t testing.TB, dc string, peers ...string) *copycat.Config {
	return &copycat.Config{
		Hostname: "127.0.0.1", CopyCatDataDir: t.TempDir(), DataCenter: dc, PeersToContact: peers,
		Profile: copycat.Local, JoinTimeout: time.Minute,
	}
}

func start(t testing.TB, cfg *copycat.Config) copycat.CopyCat {
	t.Helper()
	cc, err := copycat.NewCopyCat(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cc.Shutdown)
	return cc
}

// alive counts the nodes that a status takes for alive.
func alive(s copycat.Status) (n int) {
	for _, o := range s.Nodes {
		if o.Alive {
			n++
		}
	}
	return n
}
