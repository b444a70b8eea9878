package main

import (
	"encoding/json"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// awaitOutput repeats a command until it has the exit code and its output matches.
func awaitOutput(t *testing.T, code int, pattern string, args ...string) string {
	t.Helper()
	var out strings.Builder
	defer func() { t.Logf("copycat %v:\n%s", args, &out) }()
	pollUntil(t, pattern, func() bool {
		out.Reset()
		return run(t.Context(), args, nil, &out, &out) == code && regexp.MustCompile(pattern).MatchString(out.String())
	})
	return out.String()
}

func TestNames(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const own = "own\x1b[2J\tname"
	cluster := copycattest.StartCluster(t, 2, func(c *copycat.Config) { c.NodeName = "node-" + c.DataCenter })
	cc, dir := cluster.Nodes[1], cluster.Nodes[0].Status().DataDir
	orders := openMap(t, cc, "orders")
	_, err := orders.Put(t.Context(), "key", strings.Repeat("v", 2000))
	noError(t, err)
	if _, err := lock.Open(t.Context(), cc, "orders"); err == nil {
		t.Error("a map was opened as a lock")
	}
	store, err := sharded.Open[string](t.Context(), cc, "users", sharded.WithShards(2))
	noError(t, err, cc.CreateDataStructure(t.Context(), copycat.NamedID(own)), copycat.RecordName(cc, own))

	const listing = `(?m)^orders +kv +[\d.]+ KiB +node-dc\d +available +\d\n"own\\x1b\[2J\\tname" +- .*\nusers +sharded .*\n  users/shard/0 +shard .*\n  users/shard/1 +shard `
	awaitOutput(t, 0, listing, "ls", dir)
	var all []listed
	noError(t, json.Unmarshal([]byte(awaitOutput(t, 0, `"orders"`, "ls", "-json", dir)), &all))
	if len(all) != 3 || all[0].Bytes < 2000 || all[1].Name != own || len(all[2].Shards) != 2 {
		t.Errorf("ls -json: %+v", all)
	}
	awaitOutput(t, 0, `@\d+ \("orders"\)`, "status", "-verbose", cc.Status().DataDir)
	awaitOutput(t, 0, "cluster", "status", "-check", dir)
	if err := cc.CreateDataStructure(t.Context(), copycat.NamedID("orders")); err == nil || !strings.Contains(err.Error(), `("orders")`) {
		t.Errorf("the error lacks the name: %v", err)
	}

	file, restored := filepath.Join(t.TempDir(), "backup"), config(t, "dc1")
	expectCommand(t, "", 1, `nearest name is "orders"`, "backup", "-exclude", "ordres", dir, file)
	expectCommand(t, "", 1, `nearest name is "orders"`, "forget", "-structure", "ordres", dir)
	expectCommand(t, "", 1, "has a replica", "forget", "-structure", "orders", dir)
	expectCommand(t, "", 1, `nearest name is "node-dc2"`, "remove-node", "-node", "nod-dc2", dir)
	expectCommand(t, "", 1, "is alive", "remove-node", "-node", "node-dc2", dir)
	awaitOutput(t, 0, `\("orders"\)`, "inspect", cc.Status().DataDir)
	expectCommand(t, "", 1, `nearest name is "orders"`, "recover", "-structure", "ordres", dir)
	expectCommand(t, "", 1, `nearest name is "orders"`, "purge", "-structure", "ordres", dir)

	t.Log("names survive a restore, before any program opens the structures")
	expectCommand(t, "", 0, "backed up", "backup", dir, file)
	expectCommand(t, "", 1, `nearest name is "users"`, "restore", "-verify", "-structure", "user", file)
	expectCommand(t, "", 0, "restored", "restore", file, restored.CopyCatDataDir)
	restored.NodeName = "node-dc1"
	start(t, restored)
	awaitOutput(t, 0, listing, "ls", restored.CopyCatDataDir)
	expectCommand(t, "", 0, "restored", "restore", "-structure", "users", "-as", "copy", file, dir)
	awaitOutput(t, 0, `copy +sharded .*\n  copy/shard/0 +shard `, "ls", dir)

	t.Log("a structure that is created again has the new kind")
	noError(t, store.Close(t.Context()), orders.Close(t.Context()), cc.DeleteDataStructure(t.Context(), copycat.NamedID("orders")),
		cc.CreateDataStructure(t.Context(), copycat.NamedID("orders")))
	_, err = lock.Open(t.Context(), cc, "orders")
	noError(t, err)
	cc.Shutdown() // at once, like a short-lived program
	cluster.Start(1)
	awaitOutput(t, 0, `orders +lock `, "ls", dir)
}

func TestStoppedNodesAreTheCause(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cluster := copycattest.StartCluster(t, 3, func(c *copycat.Config) { c.NodeName, c.Profile = "node-"+c.DataCenter, copycat.LAN })
	cc := cluster.Nodes[0]
	page := httptest.NewServer(admin.Handler(cc))
	defer page.Close()
	openMap(t, cc, "orders")
	noError(t, cc.WaitHealthy(t.Context()))
	awaitOutput(t, 0, "health +healthy", "status", "-check", page.URL)

	cluster.Nodes[1].Shutdown()
	cluster.Nodes[2].Shutdown()
	pollUntil(t, "no quorum", func() bool {
		return slices.ContainsFunc(cc.Status().Conditions, func(c copycat.Condition) bool { return c.StructureName == "orders" })
	})
	text := awaitOutput(t, 4, `(?s)cause +2 nodes are stopped or cut off: node-dc2, node-dc3\..*voter_down.*no_quorum`, "status", "-check", page.URL) +
		awaitOutput(t, 4, `effects +voter_down.*no_quorum of .*orders`, "status", "-check", cc.Status().DataDir)
	if strings.Contains(text, "firewall") || strings.Contains(text, "3 of 3") {
		t.Error("the status blames something else")
	}
	awaitOutput(t, 0, `orders +kv .* no quorum`, "ls", cc.Status().DataDir)
	cluster.Start(1)
	cluster.Start(2)
	awaitOutput(t, 0, "health +healthy", "status", "-check", page.URL)
}
