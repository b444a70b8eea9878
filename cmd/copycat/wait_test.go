package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
)

// TestWait goes through a restart of one of three nodes, as docs/operations.md has it.
func TestWait(t *testing.T) {
	t.Parallel()
	cfgs := []*copycat.Config{config(t, "berlin"), config(t, "lisbon"), config(t, "paris")}
	nodes, id := three(t, cfgs)
	wait := func(dir string, args ...string) (code int, printed string) {
		var out bytes.Buffer
		code = run(t.Context(), append(append([]string{"wait"}, args...), dir), strings.NewReader(""), &out, &out)
		return code, out.String()
	}
	for _, c := range cfgs {
		if code, printed := wait(c.CopyCatDataDir); code != 0 || !strings.HasSuffix(printed, "healthy\n") {
			t.Fatalf("%d: %s", code, printed)
		}
	}
	subscribe(t, nodes[2], id)
	await(t, nodes[0], "a subscription", func(s copycat.Status) bool {
		return slices.ContainsFunc(s.Structures, func(g copycat.StructureStatus) bool { return g.ID == *id && g.Sessions == 1 })
	})
	away := nodes[2].Status().NodeID
	nodes[2].Shutdown()
	code, printed := wait(cfgs[0].CopyCatDataDir, "-timeout", "3s") // it says after half of that what is missing
	if code != 1 || !strings.Contains(printed, id.String()) || !strings.HasSuffix(printed, "not healthy after 3s\n") {
		t.Errorf("%d: %s", code, printed)
	}
	// The leader names a silent voter after an election time-out, for which half of 3 s leaves a busy machine too little room.
	if code, printed = wait(cfgs[0].CopyCatDataDir, "-timeout", "6s"); code != 1 || !strings.Contains(printed, away) {
		t.Errorf("%d: %s", code, printed)
	}
	t.Logf("as it was printed:\n%s", printed) // for docs/operations.md; shown with -v
	type result struct {
		code    int
		printed string
	}
	alone := config(t, "oslo")
	lone := start(t, alone)
	if code, printed := wait(alone.CopyCatDataDir); code != 0 || !strings.HasSuffix(printed, "healthy\n1 structures have their only voter here: they stop while this node is down\n") {
		t.Errorf("a node that is alone: %d: %s", code, printed)
	}
	lone.Shutdown()
	alone.PeersToContact = []string{nodes[0].Status().GossipAddress}
	lone = start(t, alone)
	await(t, lone, "it knows whose its peers are", func(s copycat.Status) bool { return s.WrongCluster != nil })
	for _, command := range []string{"wait", "status"} {
		var out bytes.Buffer
		if code := run(t.Context(), []string{command, alone.CopyCatDataDir}, strings.NewReader(""), &out, &out); code != 0 || !strings.Contains(out.String(), "peer belongs to another cluster") {
			t.Errorf("%s of a node that has the peers of another cluster: %d: %s", command, code, &out)
		}
	}
	back := make(chan result, 1)
	go func() {
		code, printed := wait(cfgs[2].CopyCatDataDir, "-timeout", "5s")
		back <- result{code, printed}
	}()
	again := start(t, cfgs[2])
	if r := <-back; r.code != 1 || !strings.Contains(r.printed, "the program has not subscribed again") {
		t.Errorf("%d: %s", r.code, r.printed)
	}
	subscribe(t, again, id)
	if code, printed := wait(cfgs[2].CopyCatDataDir); code != 0 {
		t.Errorf("%d: %s", code, printed)
	}
	if code, printed := wait(t.TempDir(), "-timeout", "1ms"); code != 1 || !strings.Contains(printed, "not healthy after 1ms") {
		t.Errorf("%d: %s", code, printed)
	}
}
