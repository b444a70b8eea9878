package main

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// Of a structure's three voters, one is stopped, one is lost, and one runs with another key. The node that is asked
// has the catalog's quorum, and cannot see that the first and the last are a majority.
func TestRecoverBesideANodeThatRejectsTheWitness(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const witness, stopped, rejecting = 0, 3, 5
	var cfgs []*copycat.Config
	var nodes []copycat.CopyCat
	for i, site := range []string{"berlin", "lisbon", "rome", "paris", "paris", "paris"} {
		cfgs = append(cfgs, config(t, site))
		cfgs[i].ClusterKey = bytes.Repeat([]byte{1}, 32)
		if i > 0 {
			cfgs[i].PeersToContact = []string{nodes[0].Status().GossipAddress}
		}
		nodes = append(nodes, start(t, cfgs[i]))
	}
	for _, n := range nodes[:stopped] {
		await(t, n, "a catalog of five voters, this node among them", func(s copycat.Status) bool {
			return calm(5, 1)(s) && slices.Contains(s.Structures[0].Voters, s.NodeID)
		})
	}
	id, err := nodes[stopped].AllocateNewDataStructure(copycat.WithPinnedDataCenters("paris"), copycat.WithVoters(3))
	if err != nil {
		t.Fatal(err)
	}
	lines(t, subscribe(t, nodes[stopped], id))
	awaitChanges(t, nodes[rejecting], id, 20)
	st := nodes[rejecting].Status()
	for _, n := range nodes[stopped:] {
		n.Shutdown()
	}
	cfgs[rejecting].ClusterKey = bytes.Repeat([]byte{2}, 32)
	cfgs[rejecting].CopyCatPort = int(netip.MustParseAddrPort(st.CopyCatAddress).Port())
	running := start(t, cfgs[rejecting])

	run := func() (int, string) {
		return (&transcript{t: t}).say("", "recover", "-yes", "-structure", id.String(), "-ask", cfgs[witness].CopyCatDataDir, cfgs[stopped].CopyCatDataDir)
	}
	if code, printed := run(); code == 0 || !strings.Contains(printed, "running nodes that do not answer: node "+st.NodeID) {
		t.Fatalf("exit code %d, want a refusal:\n%s", code, printed)
	}
	running.Shutdown()
	recovers := func(copycat.Status) bool { code, _ := run(); return code == 0 }
	await(t, nodes[witness], "the recovery, once the transport has dialed again", recovers)
}
