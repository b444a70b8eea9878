package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/wal"
	"go.etcd.io/raft/v3/raftpb"
)

// TestRecoverWithCare: lisbon is away while a structure is deleted. Its directory
// alone cannot tell, and says so; the catalog of the cluster, or of another
// directory, does, and then nothing is rebuilt. Another structure is rebuilt
// twice: the second life has the greater number, since a directory tells of the
// first; and once more from a replica that was set aside.
func TestRecoverWithCare(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfgs := []*copycat.Config{config(t, "berlin"), config(t, "lisbon"), config(t, "paris")}
	nodes := []copycat.CopyCat{start(t, cfgs[0])}
	for _, c := range cfgs[1:] {
		c.PeersToContact = []string{nodes[0].Status().GossipAddress}
		nodes = append(nodes, start(t, c))
	}
	berlin, lisbon := cfgs[0].CopyCatDataDir, cfgs[1].CopyCatDataDir
	await(t, nodes[0], "a catalog of three voters", calm(3, 1))
	var ids []*copycat.ID
	for range 2 {
		s, err := nodes[0].AllocateNewDataStructure(copycat.WithDataCenterReplicas(3))
		if err != nil {
			t.Fatal(err)
		}
		sub := subscribe(t, nodes[0], s)
		sub.propose <- []byte("line")
		sub.await(t, "line")
		ids = append(ids, s)
	}
	for _, n := range nodes {
		await(t, n, "three voters of all groups", calm(3, 3))
	}
	deleted, kept := ids[0], ids[1]
	nodes[1].Shutdown()
	if err := nodes[0].DeleteDataStructure(t.Context(), deleted); err != nil {
		t.Fatal(err)
	}
	tr := &transcript{t: t, names: map[string]string{berlin: "/var/lib/berlin", lisbon: "/var/lib/lisbon"}}
	try := func(want int, say string, args ...string) {
		t.Helper()
		if code, printed := tr.say("no\n", append([]string{"recover"}, args...)...); code != want || !strings.Contains(printed, say) {
			t.Errorf("%v: %d, without %q\n%s", args, code, say, printed)
		}
	}
	try(1, "where a node of this cluster was", "-structure", deleted.String(), lisbon)
	try(1, "No node was asked whether a structure has moved", "-structure", deleted.String(), "-ask", "none", lisbon)
	try(1, "the catalog says that it was deleted; a recovered copy would be deleted", "-structure", deleted.String(), "-yes", "-force", "-ask", berlin, lisbon)
	try(1, ": the catalog says that it was deleted. It ends again", "-structure", deleted.String(), "-deleted", "-ask", berlin, lisbon)
	try(1, "a node runs on "+berlin, "-structure", kept.String(), berlin) // before it asks
	try(1, "a majority of the voters: start the nodes", "-structure", kept.String(), "-yes", "-ask", forward(t, berlin), lisbon)
	try(1, "the catalog of the cluster that was asked has its quorum", "-structure", "catalog", "-yes", "-ask", berlin, lisbon)
	try(1, "does not answer", "-structure", "catalog", "-yes", "-ask", forward(t, t.TempDir()), lisbon) // which is no "it has no quorum"
	stranger := config(t, "rome")
	start(t, stranger)
	try(1, "is of another cluster", "-structure", kept.String(), "-yes", "-ask", stranger.CopyCatDataDir, lisbon)
	try(1, "is of another cluster", "-structure", kept.String(), "-yes", "-ask", "none", lisbon, stranger.CopyCatDataDir)
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	before := files(t, lisbon)
	for _, command := range [][]string{{"recover"}, {"recover", "-ask", "none"}, {"purge", "-used"}} {
		args := append(command, "-structure", kept.String(), "-yes", lisbon)
		if code := run(interrupted, args, strings.NewReader(""), io.Discard, io.Discard); code != 1 || files(t, lisbon) != before {
			t.Fatalf("%v goes on after Ctrl-C: %d", args, code)
		}
	}
	nodes[0].Shutdown()
	nodes[2].Shutdown()
	try(1, "-ask: no node runs", "-structure", "catalog", "-ask", berlin, lisbon)
	try(1, "-ask: no node runs", "-structure", deleted.String(), "-ask", berlin, lisbon)
	try(1, "says that it was deleted; a recovered copy", "-structure", deleted.String(), "-yes", lisbon, berlin)

	try(0, "is now ", "-structure", kept.String(), "-yes", "-reason", "the others have burned", berlin)
	life := func(dir string) string {
		t.Helper()
		r, err := operator.Inspect(dir, false)
		if err != nil {
			t.Fatal(err)
		}
		for _, g := range r.Groups {
			if g.Structure == kept.String() {
				return g.Incarnation
			}
		}
		t.Fatalf("%s has no replica", dir)
		return ""
	}
	first := life(berlin)
	try(1, "which needs no other node: start that one", "-structure", kept.String(), "-yes", lisbon, berlin)
	try(0, ".2-", "-structure", kept.String(), "-yes", "-force", lisbon, berlin)
	if second := life(lisbon); !strings.Contains(second, ".2-") {
		t.Errorf("recovered as %s, and then as %s", first, second)
	}
	try(1, "-superseded recovers from it", "-structure", setAside(t, berlin, kept.String()), "-yes", berlin)
	try(0, ".6-", "-structure", kept.String(), "-superseded", "-beyond", strings.Split(first, ".")[0]+".5-0001", "-yes", "-reason", "it is all there is", berlin)
	cfgs[0].PeersToContact = nil
	nodes[0] = start(t, cfgs[0])
	sub := subscribe(t, nodes[0], kept)
	sub.await(t, "line")
	sub.propose <- []byte("after")
	sub.await(t, "after")
	nodes[0].Shutdown()
	for _, args := range [][]string{{"-structure", "all", "-used"}, {"-structure", kept.String(), "-yes"}} {
		if code, printed := tr.say("", append(append([]string{"purge"}, args...), berlin)...); code != 1 {
			t.Errorf("%v: %d\n%s", args, code, printed)
		}
	}
	if code, printed := tr.say("", "purge", "-structure", kept.String(), "-used", "-yes", "-reason", "another life is to stay", berlin); code != 0 || !strings.Contains(printed, "IN USE: ") {
		t.Errorf("purge of what is used: %d\n%s", code, printed)
	}
	if printed := lookInto(t, berlin); strings.Contains(printed, kept.String()) {
		t.Errorf("inspect:\n%s", printed)
	}
	t.Logf("as it was printed:\n%s", tr.out.String()) // for docs/operations/recovery.md; shown with -v
}

// socketOf returns the path of a running node's socket, which is in status.addr if the directory's path is long.
func socketOf(dir string) string {
	if elsewhere, err := os.ReadFile(filepath.Join(dir, "status.addr")); err == nil {
		return strings.TrimSpace(string(elsewhere))
	}
	return filepath.Join(dir, "status.sock")
}

// forward makes a directory with nothing but a socket that leads to that of a node, as
// ssh -L does for a node on another machine.
func forward(t *testing.T, dir string) string {
	t.Helper()
	here := testenv.SocketDir(t)
	l, err := net.Listen("unix", filepath.Join(here, "status.sock"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			to, err := net.Dial("unix", socketOf(dir))
			if err != nil {
				_ = from.Close()
				continue
			}
			go func() {
				_, _ = io.Copy(to, from)
				_ = to.Close()
			}()
			go func() {
				_, _ = io.Copy(from, to)
				_ = from.Close()
			}()
		}
	}()
	return here
}

// setAside has a stopped node's replica of a structure set aside, as a node does
// that learns of a later life.
func setAside(t *testing.T, dir, structure string) string {
	t.Helper()
	l, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(dir, "wal")})
	if err != nil {
		t.Fatal(err)
	}
	l.Start()
	for _, st := range l.Groups() {
		rec, err := raftgroup.DecodeReplica(st.Meta)
		if err != nil || rec.Group.Structure.String() != structure {
			continue
		}
		var m grouppb.Replica
		if err := m.Unmarshal(bytes.Clone(st.Meta)); err != nil {
			t.Fatal(err)
		}
		m.Version, m.Phase = 2, grouppb.Replica_SUPERSEDED
		meta, err := m.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		written := make(chan error, 1)
		l.Submit([]wal.Update{{Group: st.Group, Meta: meta}}, func(err error) { written <- err })
		if err := <-written; err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return structure
}

// TestRecoverReadsSnapshots: a bit has flipped in the changes that a snapshot holds, where its head is whole. What is
// rebuilt may be the only copy, so that has to be known before.
func TestRecoverReadsSnapshots(t *testing.T) {
	t.Parallel()
	cfg := config(t, "berlin")
	cfg.SnapshotEntries = 10
	node := start(t, cfg)
	s, err := node.AllocateNewDataStructure()
	if err != nil {
		t.Fatal(err)
	}
	sub := subscribe(t, node, s)
	for i := range 30 {
		sub.propose <- fmt.Appendf(nil, "line-%d", i)
	}
	await(t, node, "a snapshot", func(st copycat.Status) bool {
		return slices.ContainsFunc(st.Structures, func(g copycat.StructureStatus) bool { return g.ID == *s && g.Snapshot >= 10 })
	})
	node.Shutdown()
	flip(t, cfg.CopyCatDataDir, filepath.Join("snapshots", "*", "*.snap"), "line-3")
	_, reports, err := operator.Cases([]string{cfg.CopyCatDataDir}, false)
	if err != nil {
		t.Fatal(err)
	}
	if len(reports[0].Damage) == 0 {
		t.Error("the damage is not found")
	}
}

// TestRecoverTheFounder: the node that founded the cluster is the only one left, and the log of its catalog, which
// was born with one voter, has gone to Badger. That is read when the node starts, and not before.
func TestRecoverTheFounder(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfgs := threeStopped(t)
	berlin := cfgs[0].CopyCatDataDir
	l, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(berlin, "wal"), SegmentSize: 4 << 10, HotBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	for len(l.ColdRanges()) == 0 {
		if more, err := l.Reclaim(); !more || err != nil {
			t.Fatalf("nothing goes cold: %v", err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	tr := &transcript{t: t}
	restore := hide(t, filepath.Join(berlin, "wal", "cold"))
	if code, printed := tr.say("", "recover", "-structure", "catalog", "-yes", berlin); code != 1 || !strings.Contains(printed, "cold store is missing") {
		t.Fatalf("without its old entries: %d\n%s", code, printed)
	}
	// A node that was started meanwhile has made an empty store.
	if l, err = wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(berlin, "wal")}); err != nil {
		t.Fatal(err)
	}
	if lost, closed := l.VerifyCold(l.ColdRanges()[0].Group), l.Close(); lost == nil || closed != nil {
		t.Fatal(lost, closed)
	}
	if code, printed := tr.say("", "recover", "-structure", "catalog", "-yes", berlin); code != 1 || !strings.Contains(printed, "old entries cannot be read") {
		t.Fatalf("with an empty store: %d\n%s", code, printed)
	}
	if err := os.RemoveAll(filepath.Join(berlin, "wal", "cold")); err != nil {
		t.Fatal(err)
	}
	restore()
	if code, printed := tr.say("", "recover", "-structure", "all", "-yes", berlin); code != 0 || !strings.Contains(printed, "recovered catalog: ") {
		t.Fatalf("recover: %d\n%s", code, printed)
	}
	cfgs[0].PeersToContact = nil
	node := start(t, cfgs[0])
	await(t, node, "two groups of one voter that leads", calm(1, 2))
	if _, err := node.AllocateNewDataStructure(); err != nil {
		t.Errorf("a birth by the recovered catalog: %v", err)
	}
}

// threeStopped leaves the directories of a cluster of three, with one structure. The last one's catalog has
// nothing that the first one's lacks.
func threeStopped(t *testing.T) []*copycat.Config {
	t.Helper()
	cfgs := []*copycat.Config{config(t, "berlin"), config(t, "lisbon"), config(t, "paris")}
	nodes, _ := three(t, cfgs)
	settled(t, nodes)
	// The two that are left may elect a leader and append, so the first node is one of them.
	nodes[2].Shutdown()
	_, err := nodes[0].DataStructures(t.Context()) // catches up with the catalog
	noError(t, err)
	nodes[1].Shutdown()
	nodes[0].Shutdown()
	return cfgs
}

// hide takes the files of a pattern away until restore is called.
func hide(t *testing.T, pattern string) (restore func()) {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("no %s: %v", pattern, err)
	}
	away := t.TempDir()
	move := func(rename func(name, hidden string) error) {
		for _, name := range names {
			if err := rename(name, filepath.Join(away, filepath.Base(name))); err != nil {
				t.Fatal(err)
			}
		}
	}
	move(os.Rename)
	return func() { move(func(name, hidden string) error { return os.Rename(hidden, name) }) }
}

// TestRecoverBesideAnUnfinishedCopy: a directory whose log cannot be read is not one that has less. These two
// are a majority, so that nothing needs to be lost.
func TestRecoverBesideAnUnfinishedCopy(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	cfgs := threeStopped(t)
	berlin, paris := cfgs[0].CopyCatDataDir, cfgs[2].CopyCatDataDir
	tr := &transcript{t: t}
	for _, missing := range []string{"wal", "wal/*.seg"} {
		restore := hide(t, filepath.Join(paris, missing))
		for _, dirs := range [][]string{{berlin, paris}, {paris, berlin}} {
			if code, printed := tr.say("", append([]string{"recover", "-structure", "all", "-yes"}, dirs...)...); code != 1 || !strings.Contains(printed, "there is no log") {
				t.Fatalf("without %s: %d\n%s", missing, code, printed)
			}
		}
		if code, printed := tr.say("", "inspect", paris); code != 3 {
			t.Errorf("inspect without %s: %d\n%s", missing, code, printed)
		}
		restore()
	}

	// The copy has ended amid a segment: between two batches, and before the groups were made.
	segments := lengthen(t, paris)
	for i, at := range []int64{segments[len(segments)-1].End, 200} {
		file := filepath.Join(paris, "wal", segments[len(segments)-1-i].Name)
		if err := os.Truncate(file, at); err != nil {
			t.Fatal(err)
		}
		if code, printed := tr.say("", "recover", "-structure", "catalog", "-yes", berlin, paris); code != 1 || !strings.Contains(printed, "may have had more") {
			t.Fatalf("cut at %d: %d\n%s", at, code, printed)
		}
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
}

// lengthen gives the log of a stopped node one more segment, with 2 MiB that mean nothing.
func lengthen(t *testing.T, dir string) []wal.SegmentInfo {
	t.Helper()
	l, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(dir, "wal")})
	if err != nil {
		t.Fatal(err)
	}
	group, err := l.NewGroup()
	if err != nil {
		t.Fatal(err)
	}
	for _, u := range []wal.Update{
		{Group: group, Entries: []*raftpb.Entry{{Index: new(uint64(1)), Term: new(uint64(1)), Data: make([]byte, 2<<20)}}},
		{Group: group, Remove: true},
	} {
		written := make(chan error, 1)
		l.Submit([]wal.Update{u}, func(err error) { written <- err })
		if _, err := l.Flush(); err != nil || <-written != nil {
			t.Fatalf("not written: %v", err)
		}
	}
	segments := l.Segments()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return segments
}
