package main

import (
	"bytes"
	"encoding/hex"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// outage is a cluster of three with twenty changes in one structure. Node 0 is the survivor.
type outage struct {
	t     *testing.T
	cfgs  []*copycat.Config
	nodes []copycat.CopyCat
	id    *copycat.ID
	peer  string // the survivor's gossip address
}

func newOutage(t *testing.T, key []byte) *outage {
	t.Helper()
	o := &outage{t: t, cfgs: []*copycat.Config{config(t, "berlin"), config(t, "lisbon"), config(t, "paris")}}
	for _, c := range o.cfgs {
		c.ClusterKey = key
	}
	o.nodes, o.id = three(t, o.cfgs)
	lines(t, subscribe(t, o.nodes[0], o.id))
	settled(t, o.nodes)
	for i, n := range o.nodes {
		st := n.Status()
		o.cfgs[i].GossipPort = int(netip.MustParseAddrPort(st.GossipAddress).Port())
		o.cfgs[i].CopyCatPort = int(netip.MustParseAddrPort(st.CopyCatAddress).Port())
	}
	o.peer = o.nodes[0].Status().GossipAddress
	return o
}

func (o *outage) dir(node int) string { return o.cfgs[node].CopyCatDataDir }

func (o *outage) stop(nodes ...int) {
	for _, i := range nodes {
		o.nodes[i].Shutdown()
	}
}

// wipe restarts the other two nodes at their addresses, with empty directories.
func (o *outage) wipe(peers ...string) {
	o.stop(1, 2)
	for _, i := range []int{1, 2} {
		o.cfgs[i].CopyCatDataDir, o.cfgs[i].PeersToContact = o.t.TempDir(), peers
		o.nodes[i] = start(o.t, o.cfgs[i])
	}
	for _, n := range o.nodes {
		await(o.t, n, "the new nodes", func(s copycat.Status) bool {
			return len(peers) == 0 || len(slices.DeleteFunc(s.Nodes, func(n copycat.NodeStatus) bool { return !n.Alive })) == 3
		})
	}
}

// recoverAll runs the command, confirms once, and expects an exit code and texts in this order.
func (o *outage) recoverAll(args []string, code int, texts ...string) {
	o.t.Helper()
	got, printed := (&transcript{t: o.t}).say(o.nodes[0].Status().NodeID+"\n", append([]string{"recover", "-structure", "all"}, args...)...)
	rest := printed
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found || got != code {
			o.t.Fatalf("recover %v: exit code %d, want %d and %q:\n%s", args, got, code, text, printed)
		}
	}
}

// heal starts the survivor, and expects three voters and all changes.
func (o *outage) heal() {
	o.t.Helper()
	o.nodes[0] = start(o.t, o.cfgs[0])
	settled(o.t, o.nodes)
	wantLines(o.t, o.nodes[2], o.id)
}

func catalogChanges(s copycat.Status) uint64 {
	return s.Structures[slices.IndexFunc(s.Structures, func(g copycat.StructureStatus) bool { return g.Catalog })].Commits
}

func TestRecoverAllBesideEmptyNodes(t *testing.T) {
	long.Only(t)
	t.Parallel()
	key, keyFile := bytes.Repeat([]byte{7}, 32), filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(keyFile, []byte(hex.EncodeToString(key)), 0o600); err != nil {
		t.Fatal(err)
	}
	o := newOutage(t, key)
	lost, err := o.nodes[0].AllocateNewDataStructure(copycat.WithPinnedDataCenters("paris"))
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range o.nodes { // the survivor's catalog must have the creation
		want := catalogChanges(n.Status())
		await(t, o.nodes[0], "the catalog's changes", func(s copycat.Status) bool { return catalogChanges(s) >= want })
	}
	o.wipe(o.peer)
	waiting := subscribe(t, o.nodes[1], o.id)
	o.stop(0)
	o.recoverAll([]string{o.dir(0)}, 1, "pass it with -cluster-key-file", "as the nodes' user")
	o.recoverAll([]string{o.dir(1)}, 0, "nothing to recover", "NO REPLICA of the catalog")
	args := []string{"-cluster-key-file", keyFile, o.dir(0)}
	o.recoverAll(args, 0, "the catalog and 1 structure", "EMPTY NODE", "EMPTY NODE", "NO REPLICA of "+lost.String(),
		"type the ID", "recovered catalog", "recovered "+o.id.String())
	before := files(t, o.dir(0))
	o.recoverAll(args, 0, "recovered already", "recovered already", "nothing to recover")
	if files(t, o.dir(0)) != before {
		t.Error("the second run changed the directory")
	}
	o.heal()
	waiting.await(t, "restored")

	o.stop(0) // now the other two are a quorum
	o.recoverAll(args, 1, errQuorumMayLive.Error(), "runs and has replicas", "Add -ask")
}

// An interrupted run has recovered only the catalog. The next one asks an empty node, and needs no key.
func TestRecoverAllResumes(t *testing.T) {
	long.Only(t)
	t.Parallel()
	o := newOutage(t, bytes.Repeat([]byte{7}, 32))
	o.wipe(o.peer)
	o.stop(0)
	o.recoverAll([]string{"-structure", "catalog", "-yes", "-ask", o.dir(1), o.dir(0)}, 0, "recovered catalog")
	o.recoverAll([]string{"-ask", o.dir(1), o.dir(0)}, 0, "recovered already", "recover 1 structure(s), leave 1 alone", "recovered "+o.id.String())
	o.heal()
}

func TestRecoverAllBesideNewClusters(t *testing.T) {
	long.Only(t)
	t.Parallel()
	o := newOutage(t, nil)
	o.stop(0)
	o.wipe()
	subscribe(t, o.nodes[1], o.id)
	o.recoverAll([]string{o.dir(0)}, 0, "OTHER CLUSTER", "OTHER CLUSTER", "recovered catalog", "move its directory away", o.peer)
	o.nodes[0] = start(t, o.cfgs[0])
	o.wipe(o.peer)
	settled(t, o.nodes)
	wantLines(t, o.nodes[1], o.id)
}

// The catalog does not answer, but the stopped survivor and the running node are a majority.
func TestRecoverAllKeepsAStoppedMajority(t *testing.T) {
	long.Only(t)
	t.Parallel()
	o := newOutage(t, nil)
	o.stop(0, 2)
	await(t, o.nodes[1], "two dead nodes", func(s copycat.Status) bool {
		return !slices.ContainsFunc(s.Nodes, func(n copycat.NodeStatus) bool { return n.Alive && n.NodeID != s.NodeID })
	})
	o.recoverAll([]string{o.dir(0)}, 1, "Add -ask")
	o.recoverAll([]string{"-ask", o.dir(1), o.dir(0)}, 0, "there is a majority", "there is a majority", "nothing to recover")
}

// readHook is an empty reader that calls a function.
type readHook func()

func (f readHook) Read([]byte) (int, error) { f(); return 0, io.EOF }

func TestRecoverAllNoticesAReturnDuringThePrompt(t *testing.T) {
	long.Only(t)
	t.Parallel()
	o := newOutage(t, nil)
	o.stop(0, 1, 2)
	before := files(t, o.dir(0))
	in := io.MultiReader(readHook(func() { start(t, o.cfgs[1]) }), strings.NewReader(o.nodes[0].Status().NodeID+"\n"))
	var out strings.Builder
	code := run(t.Context(), []string{"recover", "-structure", "all", o.dir(0)}, in, &out, &out)
	if code != 1 || !strings.Contains(out.String(), errQuorumMayLive.Error()) || files(t, o.dir(0)) != before {
		t.Errorf("exit code %d:\n%s", code, &out)
	}
}

// A learner survives too, and has a change that the surviving voter has missed.
func TestRecoverAllNamesABetterCopy(t *testing.T) {
	long.Only(t)
	t.Parallel()
	o := newOutage(t, nil)
	rome := config(t, "rome", o.peer)
	rome.NonVoting = true
	o.cfgs, o.nodes = append(o.cfgs, rome), append(o.nodes, start(t, rome))
	sub := subscribe(t, o.nodes[3], o.id)
	sub.await(t, "line-19")
	o.stop(0)
	sub.propose <- []byte("late")
	sub.await(t, "late")
	o.stop(1, 2, 3)
	o.recoverAll([]string{o.dir(0), o.dir(3)}, 0, "BETTER COPY of "+o.id.String()+" in "+o.dir(3), "type the ID", "recovered catalog")
	o.recoverAll([]string{"-yes", o.dir(3), o.dir(0)}, 0, "recovered "+o.id.String())
	subscribe(t, start(t, rome), o.id).await(t, "late")
}
