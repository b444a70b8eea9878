package main

import (
	"bytes"
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestStatusOfADeadVoter loses one of three nodes: the status of the one that
// leads says until when its voter is waited for, and that nobody is there to take
// its place; with a fourth node, in how many seconds it is replaced.
func TestStatusOfADeadVoter(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfgs := []*copycat.Config{config(t, "berlin"), config(t, "lisbon"), config(t, "paris"), config(t, "rome")}
	nodes, id := three(t, cfgs[:3])
	settled(t, nodes)
	nodes[2].Shutdown()
	// of the structure, on the node that leads it
	dead := func(want *regexp.Regexp) {
		t.Helper()
		deadline := time.Now().Add(2 * time.Minute)
		for tick := time.NewTicker(50 * time.Millisecond); ; <-tick.C {
			var all bytes.Buffer
			for _, c := range cfgs[:2] {
				var out, errs bytes.Buffer
				if code := run(t.Context(), []string{"status", "-verbose", c.CopyCatDataDir}, strings.NewReader(""), &out, &errs); code != 0 {
					t.Fatalf("%d\n%s", code, errs.String())
				}
				_, of, _ := strings.Cut(out.String(), id.String()+"@")
				if want.MatchString(of) {
					t.Logf("as it was printed:\n%s", out.String()) // for docs/operations/troubleshooting.md; shown with -v
					return
				}
				all.Write(out.Bytes())
			}
			if time.Now().After(deadline) {
				t.Fatalf("not within two minutes: %s\n%s", want, all.String())
			}
		}
	}
	dead(regexp.MustCompile(`paris +replica \d+ +\w+ \("[\d.:]+"\) +voter +lag \d+ +DEAD, declared lost in [1-9]\d? s: no node can take its place\n`))
	dead(regexp.MustCompile(`paris +replica \d+ +\w+ \("[\d.:]+"\) +voter +lag - +DEAD; the leader's status says when it is replaced\n`))
	cfgs[3].PeersToContact = []string{nodes[0].Status().GossipAddress}
	start(t, cfgs[3])
	dead(regexp.MustCompile(`paris +replica \d+ +\w+ \("[\d.:]+"\) +voter +lag \d+ +DEAD, replaced in [1-9]\d? s\n`))
}

// TestStatusOfALeaveWithoutAMajority has a node leave after the two others with voters
// were lost: its status says for each group that there is no leader, and who is missing.
func TestStatusOfALeaveWithoutAMajority(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	cfgs := []*copycat.Config{config(t, "berlin"), config(t, "lisbon"), config(t, "paris"), config(t, "rome")}
	for _, cfg := range cfgs {
		cfg.VoteMoveTimeout = -1 // so that Shutdown stands for a loss
	}
	nodes, id := three(t, cfgs[:3])
	settled(t, nodes)
	cfgs[3].PeersToContact = []string{nodes[0].Status().GossipAddress}
	rome := start(t, cfgs[3])
	await(t, rome, "three others", func(s copycat.Status) bool { return len(s.Nodes) == 4 })
	var lost []string
	for _, n := range nodes[1:] {
		s := n.Status()
		lost = append(lost, s.NodeID+` ("`+s.CopyCatAddress+" in "+s.DataCenter+`")`)
	}
	slices.Sort(lost)
	nodes[1].Shutdown()
	nodes[2].Shutdown()
	ctx, cancel := context.WithCancel(t.Context())
	left := make(chan error, 1)
	go func() { left <- nodes[0].Leave(ctx) }()
	want := "  waits: no leader: 1 of 3 voters are up, and 2 needed (down: " + strings.Join(lost, ", ") + ")\n"
	deadline := time.Now().Add(2 * time.Minute)
	for tick := time.NewTicker(100 * time.Millisecond); ; <-tick.C {
		var out, errs bytes.Buffer
		if code := run(t.Context(), []string{"status", "-verbose", cfgs[0].CopyCatDataDir}, strings.NewReader(""), &out, &errs); code != 0 {
			t.Fatalf("%d\n%s", code, errs.String())
		}
		_, of, _ := strings.Cut(out.String(), id.String()+"@")
		if strings.Contains(out.String(), "leaving  ") && strings.Contains(of, want) && strings.Count(of, "DEAD; it cannot be replaced without a leader\n") == 2 {
			t.Logf("as it was printed:\n%s", out.String()) // for docs/operations/troubleshooting.md; shown with -v
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("not within two minutes: %s\n%s", want, out.String())
		}
	}
	cancel()
	if err := <-left; err == nil || !strings.Contains(err.Error(), "no leader: 1 of 3 voters") {
		t.Errorf("the leave: %v", err)
	} else {
		t.Logf("the leave: %v", err)
	}
}
