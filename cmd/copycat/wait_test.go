package main

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// watcher is a terminal at which somebody waits for a text.
type watcher struct {
	printed strings.Builder
	text    string
	seen    func()
}

func (w *watcher) Write(p []byte) (int, error) {
	if w.printed.Write(p); w.seen != nil && strings.Contains(w.printed.String(), w.text) {
		w.seen()
		w.seen = nil
	}
	return len(p), nil
}

// TestWait goes through a restart of one of three nodes, as docs/operations/upgrade.md has it.
func TestWait(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfgs := []*copycat.Config{config(t, "berlin"), config(t, "lisbon"), config(t, "paris")}
	nodes, id := three(t, cfgs)
	wait := func(dir string, args ...string) (code int, printed string) {
		var out bytes.Buffer
		code = run(t.Context(), append(append([]string{"wait"}, args...), dir), strings.NewReader(""), &out, &out)
		return code, out.String()
	}
	watch := func(ctx context.Context, dir string, out *watcher) (code int) {
		return run(ctx, []string{"wait", "-timeout", "2m", dir}, strings.NewReader(""), out, out)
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
	away := nodes[2].Status().CopyCatAddress + " in paris"
	nodes[2].Shutdown()
	for _, text := range []string{id.String(), away} {
		ctx, interrupt := context.WithCancel(t.Context())
		out := &watcher{text: text, seen: interrupt}
		if code := watch(ctx, cfgs[0].CopyCatDataDir, out); code != 1 || out.seen != nil {
			t.Errorf("%d, and no word of %s: %s", code, text, &out.printed)
		}
		interrupt()
	}
	alone := config(t, "oslo")
	lone := start(t, alone)
	if code, printed := wait(alone.CopyCatDataDir); code != 0 || !strings.HasSuffix(printed, "healthy\n1 structure has its only voter here: it stops while this node is down\n") {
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
	missed, ended := make(chan struct{}), make(chan int, 1)
	out := &watcher{text: "the program has not subscribed again", seen: func() { close(missed) }}
	go func() { ended <- watch(t.Context(), cfgs[2].CopyCatDataDir, out) }() // before the node runs
	again := start(t, cfgs[2])
	select {
	case <-missed:
	case code := <-ended:
		t.Fatalf("it has not waited for the program: %d: %s", code, &out.printed)
	}
	subscribe(t, again, id)
	if code := <-ended; code != 0 {
		t.Errorf("%d: %s", code, &out.printed)
	}
	if code, printed := wait(t.TempDir(), "-timeout", "1ms"); code != 1 || !strings.Contains(printed, "not healthy after 1ms") {
		t.Errorf("%d: %s", code, printed)
	}
}
