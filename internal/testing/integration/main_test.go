//go:build system

package integration

import (
	"fmt"
	"io"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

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

// testConfig is a node on loopback with ports of its own.
func testConfig(t testing.TB, dc string, peers ...string) *copycat.Config {
	return &copycat.Config{
		Hostname: "127.0.0.1", CopyCatDataDir: t.TempDir(), DataCenter: dc, PeersToContact: peers,
		Profile: copycat.Local, JoinTimeout: time.Minute,
	}
}

func start(t testing.TB, cfg *copycat.Config) copycat.CopyCat {
	t.Helper()
	cc, err := newNode(t, cfg)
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

// holdDirEnv makes this binary a second process that holds a data directory:
// it starts a node on it, says so, and ends with its standard input.
const holdDirEnv = "COPYCAT_TEST_HOLD_DIR"

func TestMain(m *testing.M) {
	if dir := os.Getenv(holdDirEnv); dir != "" {
		os.Exit(holdDir(dir))
	}
	os.Exit(nodetest.Run(m))
}

func holdDir(dir string) int {
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Profile: copycat.Local})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer cc.Shutdown()
	fmt.Println("ready")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// newListBy is newList with something in front of its provider.
func newListBy(t testing.TB, cc copycat.CopyCat, id string, wrap func(copycat.SnapshotProvider) copycat.SnapshotProvider) *nodetest.List {
	t.Helper()
	l, err := nodetest.Subscribe(t, cc.SubscribeToDataStructureWithStringID, id, wrap)
	if err != nil {
		t.Fatalf("subscribe: %v", err)
	}
	return l
}

func newList(t testing.TB, cc copycat.CopyCat, id string) *nodetest.List {
	t.Helper()
	return newListBy(t, cc, id, nil)
}

// nodeOf returns the node behind the public API.
func nodeOf(t testing.TB, cc copycat.CopyCat) *node.Node {
	t.Helper()
	n, err := node.Of(cc)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// partOf returns a field of a node that the product hands to no caller.
func partOf[T any](t testing.TB, cc copycat.CopyCat, name string) *T {
	t.Helper()
	field := reflect.ValueOf(nodeOf(t, cc)).Elem().FieldByName(name)
	part, ok := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(*T)
	if !ok {
		t.Fatalf("the node's %s is a %s", name, field.Type())
	}
	return part
}
