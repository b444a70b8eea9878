package main

import (
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestPromoteAndPurge(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "oslo rome", func(c console) {
		rome := c.on(1)
		c.expect(0, "is oslo", "primary", "-set", "oslo")
		c.expect(0, "", "create", "map", "or\x1bders")
		c.expect(0, "", "put", "or\x1bders", "tea", "2")
		time.Sleep(5 * time.Second)
		rome.expect(1, `copycat primary -set "rome"`, "promote", "-yes")
		c.Crash(0)
		time.Sleep(30 * time.Second)
		rome.expect(0, "nodes in oslo. If that site is lost, take over here: copycat promote -h", "status", "-verbose")
		rome.expect(0, "If their site is lost, see copycat promote -h", "status")
		rome.expect(0, "LAST WRITE does not measure a loss", "promote", "-dry-run")
		rome.expect(0, `or\x1bders  rebuild`, "promote", "-dry-run")
		rome.expect(0, `"action":"rebuild"`, "promote", "-dry-run", "-json")
		rome.expect(1, "not confirmed", "promote")
		rome.expect(0, "is oslo", "primary")
		rome.input = "rome\n"
		rome.expect(0, "the primary data center is rome", "promote")
		rome.expect(0, "2", "get", "or\x1bders", "tea")
		rome.expect(0, "Stop no node until this returns: copycat wait", "promote", "-yes")
		rome.expect(0, "NO COPY of 2 structures", "status")

		c.Restart(0)
		await(c.T, c.Node(0), "superseded replicas", func(s copycat.Status) bool { return len(s.Superseded) == 2 })
		c.expect(0, "removed catalog", "purge", "-structure", "catalog", "-yes")
		c.expect(0, "recorded in purges.jsonl", "purge", "-structure", "or\x1bders", "-yes")
		c.expect(0, "nothing to remove", "purge", "-structure", "all")
		c.expect(0, "2", "get", "or\x1bders", "tea")
	})
}

func TestResume(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "oslo rome", func(c console) {
		c.expect(0, "is oslo", "primary", "-set", "oslo")
		c.expect(0, "", "create", "map", "orders")
		c.healthy()
		c.Crash(0)
		c.Crash(1)
		noError(c, c.Start(0))
		time.Sleep(30 * time.Second)
		for _, args := range [][]string{{"status"}, {"status", "-verbose"}} {
			if printed := c.expect(0, "copycat resume", args...); strings.Contains(printed, "copycat promote") || strings.Contains(printed, "copycat recover") {
				c.Errorf("%v advises a promotion or a recovery:\n%s", args, printed)
			}
		}
		c.expect(1, "not confirmed", "resume")
		c.expect(0, "nodes that were waiting: 1", "resume", "-yes")
		c.expect(0, "", "put", "orders", "tea", "2")
		c.expect(0, `"nodes":0`, "resume", "-yes", "-json")
	})
}
