package main

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// expectCovered checks that no replica on some nodes has a change after its snapshot.
func (c console) expectCovered(nodes ...int) {
	c.Helper()
	for _, node := range nodes {
		for _, s := range c.Node(node).Status().Structures {
			if !s.Catalog && (s.Snapshot != s.Commits || s.Commits == 0) {
				c.Errorf("node %d holds a snapshot of %d of the %d commits of %q", node, s.Snapshot, s.Commits, s.Name)
			}
		}
	}
}

func TestSnapshotCommand(t *testing.T) {
	t.Parallel()
	simulate(t, "a a a", func(c console) {
		ctx := c.Context()
		m := openMap(c, c.Node(0), "map")
		result(m.Put(ctx, "k", "by the program"))(c)
		c.healthy()
		c.on(1).expect(0, "every replica of map holds a snapshot", "snapshot", "map")
		c.expectCovered(0, 1, 2)

		noError(c, m.Close(ctx))
		c.expect(0, "", "put", "map", "k", "by a command")
		c.on(1).expect(0, `"done":"snapshot"`, "snapshot", "map", "-json")
		c.expectCovered(0, 1, 2)
		c.expect(0, "by a command", "get", "map", "k")

		c.expect(0, "", "put", "map", "k", "without node 2")
		away := c.nodeID(2)
		c.Crash(2)
		c.expect(1, away, "snapshot", "map")
		c.expectCovered(0, 1)
		c.expect(1, "nope", "snapshot", "nope")
		c.expect(2, "-wait must be positive", "snapshot", "map", "-wait", "0")
	})
}

// The command must not guess the state of a structure that only its program understands.
func TestSnapshotCommandNeedsTheProgram(t *testing.T) {
	t.Parallel()
	simulate(t, "a", func(c console) {
		ctx, id := c.Context(), copycat.NamedID("own")
		machine := copycat.TypedMachine[int, int, int]{Apply: func(sum *int, n int, _ copycat.Commit) int { *sum += n; return *sum }}
		sub := result(machine.Subscribe(ctx, c.Node(0), id))(c)
		result(sub.Propose(ctx, 1))(c)
		noError(c, sub.Unsubscribe(ctx))
		c.expect(1, "no running program keeps a copy", "snapshot", id.String())
		if s := c.status(0, "own"); s.Snapshot != 0 {
			c.Errorf("there is a snapshot of %d commits", s.Snapshot)
		}
	})
}

func TestSnapshotProgressArrivesWhileTheNodeWaits(t *testing.T) {
	t.Parallel()
	simulate(t, "a", func(c console) {
		proposals, _, _, _, err := c.Node(0).SubscribeToDataStructure(copycat.NamedID("own"), func() ([]byte, error) { return nil, nil })
		noError(c, err)
		proposals <- []byte("never read")
		time.Sleep(5 * time.Second)

		ctx, target := c.Operator(c.Context(), 0)
		began := time.Now()
		answer := result(nodestatus.TakeSnapshot.Open(ctx, target, nodestatus.SnapshotRequest{Structure: *copycat.NamedID("own"), Timeout: 5 * time.Second}, nil))(c)
		var first, last nodestatus.SnapshotReport
		reports := json.NewDecoder(answer)
		if noError(c, reports.Decode(&first)); first.Stage == "" || time.Since(began) > time.Second {
			c.Errorf("after %v the first report is %+v", time.Since(began), first)
		}
		for !errors.Is(err, io.EOF) {
			last = nodestatus.SnapshotReport{Error: last.Error}
			err = reports.Decode(&last)
		}
		if noError(c, answer.Close()); !strings.Contains(last.Error, c.nodeID(0)) || !strings.Contains(last.Error, "deadline") {
			c.Errorf("the last report is %+v", last)
		}
	})
}

func TestSnapshotCommandProducesEveryKind(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	keyring, text := filepath.Join(t.TempDir(), "keyring"), "1 "+strings.Repeat("11", 32)
	noError(t, os.WriteFile(keyring, []byte(text), 0o600))
	simulate(t, "a", func(c console) {
		ctx := c.Context()
		keyed := func() copycat.CopyCat {
			return result(copycat.Encrypted(c.Node(0), result(copycat.ParseKeyring(text))(c)))(c)
		}
		cc := keyed()
		store := result(sharded.Open[string](ctx, cc, "store", sharded.WithShards(3)))(c)
		for _, key := range strings.Fields("a b c d e f g h") {
			result(store.Put(ctx, key, "v"))(c)
		}
		result(openMap(c, cc, "map").Put(ctx, "k", "v"))(c)
		result(result(queue.Open[int](ctx, cc, "queue"))(c).Put(ctx, 1))(c)
		result(result(eventlog.Open[int](ctx, cc, "log"))(c).Append(ctx, 1))(c)
		result(result(lock.Open(ctx, cc, "lock"))(c).Lock(ctx))(c)
		result(result(lock.OpenSet(ctx, cc, "locks"))(c).Lock(ctx, "k"))(c)
		result(result(election.Open[int](ctx, cc, "election"))(c).Campaign(ctx, 1))(c)
		result(result(group.Open[int](ctx, cc, "group"))(c).Join(ctx, "member", 1))(c)
		result(result(value.Open[int](ctx, cc, "value"))(c).Set(ctx, 1))(c)
		result(result(value.OpenCounter(ctx, cc, "counter"))(c).Add(ctx, 41))(c)
		c.healthy()
		c.Crash(0) // its sessions remain in the log
		c.Restart(0)

		c.expect(1, "give -keyring-file", "snapshot", "map")
		for _, name := range strings.Fields("store map queue log lock locks election group value counter") {
			c.expect(0, "holds a snapshot", "snapshot", name, "-keyring-file", keyring)
		}
		c.expectCovered(0)
		c.expect(0, "a\nb\nc\nd\ne\nf\ng\nh\n", "keys", "store", "-keyring-file", keyring)
		if sum := result(result(value.OpenCounter(ctx, keyed(), "counter"))(c).Add(ctx, 1))(c); sum != 42 {
			c.Errorf("the counter is %d after the snapshot", sum)
		}
	})
}
