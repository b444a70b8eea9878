package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestRemoveNode(t *testing.T) {
	long.Only(t)
	t.Parallel()
	var cfgs []*copycat.Config
	var nodes []copycat.CopyCat
	var peers []string
	add := func(dc string) {
		cfg := config(t, dc, peers...)
		cfg.ReplaceAfter = time.Hour
		n := start(t, cfg)
		cfgs, nodes, peers = append(cfgs, cfg), append(nodes, n), append(peers, n.Status().GossipAddress)
	}
	for _, dc := range []string{"berlin", "paris", "oslo"} {
		add(dc)
	}
	for _, n := range nodes {
		await(t, n, "three catalog voters", calm(3, 1))
	}
	add("rome")
	gone := nodes[2].Status().NodeID
	tr := &transcript{t: t, names: map[string]string{}}
	try := func(want int, say, input string, args ...string) {
		t.Helper()
		args = slices.Concat([]string{"remove-node"}, args, []string{cfgs[1].CopyCatDataDir})
		if code, printed := tr.say(input, args...); code != want || !strings.Contains(printed, say) {
			t.Fatalf("%v: %d, without %q\n%s", args, code, say, printed)
		}
	}
	recorded := func() bool {
		var record struct{ Removed []string } // the roster names the node as well
		data, err := os.ReadFile(filepath.Join(cfgs[0].CopyCatDataDir, "node.json"))
		if err == nil {
			err = json.Unmarshal(data, &record)
		}
		if err != nil {
			t.Fatal(err)
		}
		return slices.Contains(record.Removed, gone)
	}
	try(1, "which node", "")
	try(1, `no node has the name or ID "oslo"`, "", "-node", "oslo")
	try(1, "no such node", "", "-node", "01M7ZD8XPXY194Q091KEDH101X", "-yes")
	try(1, "is alive", "", "-node", gone, "-yes")
	try(1, "is alive", "", "-node", nodes[1].Status().NodeID, "-yes")

	nodes[2].Shutdown()
	for _, n := range []copycat.CopyCat{nodes[0], nodes[1], nodes[3]} {
		await(t, n, "the node is down", func(s copycat.Status) bool {
			return !slices.ContainsFunc(s.Nodes, func(o copycat.NodeStatus) bool { return o.NodeID == gone && o.Alive })
		})
	}
	try(1, "not confirmed", "yes\n", "-node", gone)
	if recorded() {
		t.Fatal("a refused removal was recorded")
	}
	try(0, "removed node", gone+"\n", "-node", gone)
	if s := nodes[0].Status(); !recorded() || len(s.Nodes) != 3 || len(s.Structures[0].Voters) != 3 || slices.Contains(s.Structures[0].Voters, gone) {
		t.Fatalf("after the removal: %+v", s)
	}
	try(0, "removed node", "", "-node", gone, "-yes")

	start(t, cfgs[2])
	await(t, nodes[0], "the node is readmitted", func(s copycat.Status) bool { return len(s.Nodes) == 4 && !recorded() })
}
