package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// outsider is a copycat serve process without replicas of the structures that a program creates beside it.
type outsider struct {
	*testing.T
	cluster *servedCluster
	app     copycat.CopyCat
}

func newOutsider(t *testing.T) outsider {
	c := serveCluster(t)
	o := outsider{t, c, c.program(t, "app", "-name", "app")}
	c.serve(t, "a", "-non-voting")
	return o
}

// command runs a command remotely, through the outsider.
func (o outsider) command(input string, code int, part string, args ...string) string {
	o.Helper()
	return expectCommand(o, input, code, part, slices.Concat(args[:1], o.cluster.remote("a"), args[1:])...)
}

func (o outsider) prints(want string, args ...string) {
	o.Helper()
	if got := o.command("", 0, "", args...); got != want {
		o.Errorf("copycat %q printed %q, want %q", args, got, want)
	}
}

// stream starts a command that runs until the test ends. The result checks its next line.
func (o outsider) stream(args ...string) func(part string) {
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(context.Background())
	code := make(chan int, 1)
	go func() {
		code <- run(ctx, slices.Concat(args[:1], o.cluster.remote("a"), args[1:]), nil, w, w)
		_ = w.Close()
	}()
	o.Cleanup(func() { cancel(); _ = r.Close(); <-code })
	lines := bufio.NewReader(r)
	return func(part string) {
		o.Helper()
		if line, err := lines.ReadString('\n'); !strings.Contains(line, part) {
			o.Fatalf("copycat %q printed %q, %v; want %q", args, line, err, part)
		}
	}
}

// currentStatus returns a status that covers all that has committed. A replica publishes its own with the next tick.
func (o outsider) currentStatus(name string) (g copycat.StructureStatus) {
	o.Helper()
	id, dir := copycat.NamedID(name), o.cluster.dir("app")
	at, err := nodestatus.Locate.Call(o.Context(), dir, *id)
	noError(o, err)
	tail, err := nodestatus.Tail.Call(o.Context(), dir, nodestatus.TailRequest{Location: at, After: math.MaxUint64})
	noError(o, err)
	pollUntil(o.T, "a current status", func() bool { g, _ = o.app.DataStructureStatus(id); return g.Applied >= tail.Index })
	return g
}

func (o outsider) leftNothing(name string, sessions int) {
	o.Helper()
	s, err := nodestatus.Ask(o.Context(), o.cluster.dir("a"))
	noError(o, err)
	g := o.currentStatus(name)
	if slices.ContainsFunc(s.Structures, func(g nodestatus.Structure) bool { return !g.Catalog }) || len(g.Members) != 1 || g.Sessions != sessions {
		o.Errorf("left behind: replicas %v, members %v, %d sessions instead of %d", s.Structures, g.Members, g.Sessions, sessions)
	}
}

// exerciseKeys runs every key command on an empty store that no program has open.
func (o outsider) exerciseKeys(name string) {
	o.Helper()
	next := o.stream("watch", name, "-prefix", "w")
	next("watching")
	o.command("", 0, "put a at revision", "put", name, "a", "")
	o.command("\x1b[2J\xff", 0, `"existed":false`, "put", name, "w\n", "-", "-json")
	next("put\t" + `"w\n"` + "\t" + `"\x1b[2J\xff"`)
	o.command("", 0, "", "put", name, "--", "b", "-1")
	o.prints("-1\n", "get", name, "b")
	o.prints("-1\n", "get", copycat.NamedID(name).String(), "b")
	o.prints("\x1b[2J\xff", "get", name, "w\n", "-raw")
	o.command("", 0, `"value":{"base64":"G1sySv8="}`, "get", name, "w\n", "-json")
	o.prints("a\nb\n\"w\\n\"\n", "keys", name)
	o.prints("a\t\nb\t-1\n", "keys", name, "-values", "-limit", "2")
	o.command("no\n", 1, "nothing was changed", "del", name, "w\n")
	o.command("delete\n", 0, "deleted", "del", name, "w\n")
	next("delete\t")
	o.command("", 0, "did not exist", "del", name, "w\n", "-yes")
	o.command("", 1, "key not found", "get", name, "w\n")
	o.command("", 0, "", "put", name, "c", "brief", "-ttl", "1ms")
	o.command("", 1, "key not found", "get", name, "c")
	o.leftNothing(name, 0)
}

func TestMapCommands(t *testing.T) {
	t.Parallel()
	o := newOutsider(t)
	noError(t, openMap(t, o.app, "orders").Close(t.Context()))
	o.exerciseKeys("orders")
	e, err := openMap(t, o.app, "orders").Get(t.Context(), "b")
	if err != nil || e.Value != "-1" {
		t.Errorf("the program reads %v, %v", e, err)
	}
	expect(t, 0, "-1\n", "get", o.cluster.dir("app"), "orders", "b")
	o.command("", 1, `"orders"`, "put", "ordrs", "k", "v")
	o.command("", 1, "kv", "queue", "orders")

	o.command("", 2, "at least one", "alter", "orders")
	o.command("", 1, "must be odd", "alter", "orders", "-voters", "2")
	o.command("", 1, "must be 0 to 10s", "alter", "orders", "-read-delay", "1m")
	o.command("", 1, "not confirmed", "alter", "orders", "-voters", "1")
	o.command("", 0, `"done":"altered"`, "alter", "orders", "-voters", "5", "-prefer", "app", "-read-delay", "20ms", "-json")
	if g, _ := o.app.DataStructureStatus(copycat.NamedID("orders")); g.Options.Voters != 5 || g.Options.PreferredDataCenter != "app" || g.Options.ReadDelay.Milliseconds() != 20 {
		t.Errorf("options %+v", g.Options)
	}
	expect(t, 0, "read delay 20ms\n", "status", "-verbose", o.cluster.dir("app"))
	next := o.stream("watch", "orders")
	next("watching")
	o.command("yes\n", 1, "not confirmed", "drop", "orders")
	o.command("orders\n", 0, "deleted orders", "drop", "orders")
	next("deleted")
	o.command("", 1, "deleted", "put", copycat.NamedID("orders").String(), "k", "v")
}

// A write must begin the epoch, and the copy must follow snapshots and renumbering as a subscriber's does.
func TestCommandsAfterSnapshotAndRestore(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfg, restored, file := config(t, "berlin"), config(t, "berlin"), t.TempDir()+"/backup"
	cfg.SnapshotEntries = 5
	cc := start(t, cfg)
	m := openMap(t, cc, "orders")
	for _, key := range strings.Split("abcdefghijkl", "") {
		_, err := m.Put(t.Context(), key, key)
		noError(t, err)
	}
	pollUntil(t, "a snapshot", func() bool { g, _ := cc.DataStructureStatus(copycat.NamedID("orders")); return g.Snapshot > 0 })
	noError(t, m.Close(t.Context()))
	for range 7 { // a snapshot falls due, and only the commands have sessions
		expect(t, 0, "put", "put", cfg.CopyCatDataDir, "orders", "z", "z")
	}
	expect(t, 0, "backed up", "backup", cfg.CopyCatDataDir, file)
	expect(t, 0, "restored", "restore", file, restored.CopyCatDataDir)
	cc = start(t, restored)
	put := expect(t, 0, "put", "put", restored.CopyCatDataDir, "name:orders", "new", "v")
	m = openMap(t, cc, "orders")
	e, err := m.Get(t.Context(), "new")
	if want := fmt.Sprintf("put new at revision %d\n", e.Revision); err != nil || put != want || e.Revision < 1<<32 || len(keysOf(t, m)) != 14 {
		t.Errorf("printed %q; the program reads %v, %v and the keys %v", put, e, err, keysOf(t, m))
	}
}

func TestShardedCommands(t *testing.T) {
	long.Only(t)
	t.Parallel()
	o := newOutsider(t)
	s, err := sharded.Open[string](t.Context(), o.app, "users", sharded.WithShards(2))
	noError(t, err)
	noError(t, s.Grow(t.Context(), 3), s.Close(t.Context()))
	o.exerciseKeys("users")
	s, err = sharded.Open[string](t.Context(), o.app, "users")
	noError(t, err)
	if e, _, err := s.Get(t.Context(), "b", copycat.Linearizable); err != nil || e.Value != "-1" {
		t.Errorf("the program reads %v, %v", e, err)
	}
	noError(t, s.Close(t.Context()))
	o.command("", 0, "deleted", "drop", "users", "-yes")
	if left, err := o.app.DataStructures(t.Context()); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

func TestLockQueueAndLogCommands(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	o, ctx := newOutsider(t), t.Context()
	l, err := lock.Open(ctx, o.app, "cron", lock.WithLabel("job\x1b7"), lock.WithTTL(time.Minute))
	noError(t, err)
	o.prints("free\n", "holders", "cron")
	first, err := l.Lock(ctx)
	noError(t, err)
	second := make(chan error, 1)
	go func() {
		_, err := l.Lock(ctx)
		second <- err
	}()
	pollUntil(t, "a waiter", func() bool { s, _ := l.Status(ctx); return s.Waiters == 1 })
	o.command("", 0, `("app")  label "job\x1b7"`+"\nwaits", "holders", "cron")
	o.command("", 1, "not confirmed", "break", "cron")
	o.command("", 1, "no such hold", "break", "cron", "-token", "999", "-yes")
	o.command("break\n", 0, "broken token", "break", "cron")
	<-first.Done()
	if noError(t, <-second); !errors.Is(first.Err(), lock.ErrBroken) || !errors.Is(l.Break(ctx, first.Token()), lock.ErrNotHeld) {
		t.Errorf("the first hold ended with %v", first.Err())
	}
	o.leftNothing("cron", 1)

	set, err := lock.OpenSet(ctx, o.app, "files", lock.WithTTL(time.Minute))
	noError(t, err)
	for _, key := range []string{"x", "x", "y"} {
		_, err := set.RLock(ctx, key)
		noError(t, err)
	}
	o.command("", 2, "needs -key", "break", "files", "-yes")
	o.command("", 0, `"state":"broken","key":"x","shared":true`, "break", "files", "-key", "x", "-yes", "-json")
	if left := o.command("", 0, `key "y"`, "holders", "files"); strings.Count(left, "\n") != 1 {
		t.Errorf("left: %s", left)
	}

	q, err := queue.Open[string](ctx, o.app, "jobs", queue.WithRetry(queue.Retry{MaxAttempts: 1}))
	noError(t, err)
	for _, job := range []string{"bad\a", "good"} {
		_, err := q.Put(ctx, job)
		noError(t, err)
	}
	d, err := q.Take(ctx)
	noError(t, err)
	noError(t, d.Nack(ctx))
	o.command("", 0, `{"ready":1,"delayed":0,"in_flight":0,"dead":1,`, "queue", "jobs", "-json")
	o.command("", 0, "\t1\t"+`"bad\a"`, "queue", "jobs", "-dead")

	log, err := eventlog.Open[string](ctx, o.app, "audit")
	noError(t, err)
	o.prints("", "tail", "audit")
	_, err = log.Append(ctx, "one", "two", "three")
	noError(t, err)
	o.command("", 0, "\ttwo\n3\t", "tail", "audit", "-from", "2")
	next := o.stream("tail", "audit", "-n", "1", "-f", "-json")
	next(`"value":"three"`)
	_, err = log.Append(ctx, "four\u009b")
	noError(t, err)
	next(`"value":"four\u009b"`)
}

func TestDrainAndMoveLeader(t *testing.T) {
	long.Only(t)
	t.Parallel()
	c := serveCluster(t)
	for _, name := range []string{"a", "b"} {
		c.serve(t, name, "-name", name)
	}
	app := c.program(t, "app", "-name", "app")
	m, err := kv.Open[string](t.Context(), app, "orders")
	noError(t, err)
	orders := func() copycat.StructureStatus { g, _ := app.DataStructureStatus(copycat.NamedID("orders")); return g }
	votes := func(name string) bool {
		return slices.ContainsFunc(orders().Members, func(m copycat.MemberStatus) bool { return m.Voter && m.NodeID == c.nodes[name].ready["id"] })
	}
	pollUntil(t, "three voters", func() bool { return votes("a") && votes("b") })
	expect(t, 0, "healthy", "wait", c.dir("a"))
	expect(t, 0, "node a leads orders", "move-leader", c.dir("b"), "orders", "a")
	pollUntil(t, "a leads", func() bool { return orders().Leader == c.nodes["a"].ready["id"] })

	expect(t, 1, `the nearest is "app"`, "drain", c.dir("b"), "-dc", "apps")
	expect(t, 0, `("a"): drained`, slices.Concat([]string{"drain", "-dc", "A"}, c.remote("b"))...)
	c.nodes["a"].stop(t, os.Interrupt)
	_, err = m.Put(t.Context(), "k", "v")
	noError(t, err)
	expect(t, 1, "not every node", "undrain", c.dir("b"), "-node", "a")
	c.serve(t, "a", "-name", "a")
	expect(t, 0, "drained", "status", c.dir("a"))
	pollUntil(t, "the page shows the drain", func() bool {
		return strings.Contains(expect(t, 0, "", "status", c.nodes["b"].ready["http"]), "drained")
	})
	expect(t, 1, "is drained", "move-leader", c.dir("b"), "orders", "a")
	if !votes("a") {
		t.Error("the drain has lowered the number of voters")
	}
	expect(t, 1, "not safe to stop", "drain", c.dir("b"), "-timeout", "2s")
	expect(t, 1, "no live node would be left", "drain", c.dir("app"))
	expect(t, 0, "in service", "undrain", c.dir("b"))

	c.serve(t, "c")
	pollUntil(t, "the spare node replaces the drained voter", func() bool { return votes("c") && !votes("a") })
	expect(t, 0, `"drained":false`, "undrain", c.dir("b"), "-node", "a", "-json")
	expect(t, 1, "no voter", "move-leader", c.dir("b"), "orders", "a")
}
