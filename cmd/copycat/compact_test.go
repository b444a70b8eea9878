package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func (c console) expectInBackup(text string, want bool) {
	c.Helper()
	var file bytes.Buffer
	result(copycat.Backup(c.Context(), c.Node(0), &file, copycat.BackupOptions{}))(c)
	if got := bytes.Contains(file.Bytes(), []byte(text)); got != want {
		c.Errorf("a backup has %q: %t", text, got)
	}
}

func TestCompactCommand(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	eachSource(t, func(c console) {
		c.expect(0, "compacted m", "compact", "m", "-yes")
		for _, value := range []string{"first secret", "second secret", "kept value"} {
			c.expect(0, "", "put", "m", "k", value)
		}
		c.expect(1, "not confirmed", "compact", "m")
		c.expect(1, "must be 1 to the map's revision 3", "compact", "m", "-yes", "-revision", "4")
		c.expect(0, "first secret", "get", "m", "k", "-revision", "1")

		c.expect(0, `"done":"compacted"`, "compact", "m", "-yes", "-revision", "2", "-json")
		c.expect(1, "compacted", "get", "m", "k", "-revision", "1")
		c.expect(0, "second secret", "get", "m", "k", "-revision", "2")
		c.expectInBackup("first secret", false)

		away := c.nodeID(2)
		c.Crash(2)
		c.awaitDown(away) // until then the change itself may go to that node, and have an unknown outcome
		c.expect(1, away, "compact", "m", "-yes")
		c.expectInBackup("second secret", false)
		c.expectInBackup("kept value", true)
	})
}

func TestCompactCommandOnAShardedStore(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a", func(c console) {
		s := result(sharded.Open[string](c.Context(), c.Node(0), "s", sharded.WithShards(2)))(c)
		c.expect(1, "only a map takes -revision", "compact", "s", "-yes", "-revision", "1")
		for _, secret := range []string{"with a server", "without a server"} {
			c.expect(0, "", "put", "s", "k", secret)
			c.expect(0, "", "del", "s", "k", "-yes")
			c.expectInBackup(secret, true)
			c.expect(0, "compacted s", "compact", "s", "-yes")
			c.expectInBackup(secret, false)
			noError(c, s.Close(c.Context()))
		}
	})
}

// The command has no request at the subscriber while its output is unread, and the compaction falls into that pause.
func TestWatchCommandOutlastsACompaction(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a", func(c console) {
		openMap(c, c.Node(0), "m")
		result(sharded.Open[string](c.Context(), c.Node(0), "s", sharded.WithShards(2)))(c)
		for _, name := range []string{"m", "s"} {
			next, stop := c.follow("watch", name)
			time.Sleep(time.Second)
			c.expect(0, "", "put", name, "k", "v")
			c.expect(0, "", "del", name, "k", "-yes")
			c.expect(0, "", "compact", name, "-yes")
			next("watching")
			next("put\tk")
			next("delete\tk")
			stop()
		}
	})
}

func TestCompactCommandNamesNodesThatAreDown(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a", func(c console) {
		openMap(c, c.Node(0), "m")
		c.expect(0, "", "put", "m", "k", "v")
		stopped := c.Add(func(_ int, cfg *copycat.Config) {
			cfg.NodeName, cfg.NonVoting, cfg.PeersToContact = "lisbon", true, []string{c.Node(0).Status().GossipAddress}
		})
		noError(c, c.Start(stopped))
		openMap(c, c.Node(stopped), "m")
		c.Stop(stopped)
		c.expect(0, "nodes that are down until they return and you compact again\ndown now: lisbon", "compact", "m", "-yes")
		c.expect(0, `"down_nodes":["lisbon"]`, "compact", "m", "-yes", "-json")
	})
}
