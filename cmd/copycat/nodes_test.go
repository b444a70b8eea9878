package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

func TestUnnamedNodesAreShownByHost(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cc := start(t, &copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1", DataCenter: "berlin", Profile: copycat.Local})
	noError(t, cc.CreateDataStructure(t.Context(), copycat.NamedID("orders")))
	began, address := time.Now().Truncate(time.Second), cc.Status().CopyCatAddress
	expect(t, 0, "", "backup", dir, t.TempDir()+"/file")

	expect(t, 0, address, "nodes", dir)
	expect(t, 0, address+" in berlin", "ls", dir)
	expect(t, 0, `"leader_name": ""`, "ls", "-json", dir)
	var nodes []clusterstatus.Node
	pollUntil(t, "the node reports its free space", func() bool {
		noError(t, json.Unmarshal([]byte(expect(t, 0, "", "nodes", "-json", dir)), &nodes))
		return nodes[0].FreeBytes > 0
	})
	if n := nodes[0]; n.Name != "" || n.LastBackup.Before(began) || !n.CertificateExpiry.IsZero() {
		t.Errorf("%+v", n)
	}
	if out := expect(t, 1, "waiting for a node to start", "wait", "-timeout", "100ms", dir+"/missing"); strings.Contains(out, "no such file") {
		t.Error(out)
	}
}
