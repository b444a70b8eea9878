package main

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// eachSource runs a test on the new map "m": once while a program's handle answers, and once with the command's own copy.
func eachSource(t *testing.T, test func(console)) {
	for name, subscribed := range map[string]bool{"subscriber": true, "copy": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, "a a a", func(c console) {
				m := result(kv.Open[string](c.Context(), c.Node(1), "m"))(c)
				if c.healthy(); !subscribed {
					noError(c, m.Close(c.Context()))
				}
				test(c)
			})
		})
	}
}

func TestReadsAtARevision(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	eachSource(t, func(c console) {
		c.expect(0, "at revision 1", "put", "m", "a", "old")
		c.expect(0, "at revision 2", "put", "m", "a", "new")
		c.expect(0, "at revision 3", "put", "m", "b", "new")
		c.expect(0, "old\n", "get", "m", "a", "-revision", "1")
		c.expect(1, "key not found", "get", "m", "b", "-revision", "2")
		for revision, want := range map[string]string{"0": "", "1": "a\told\n", "3": "a\tnew\nb\tnew\n"} {
			if got := c.expect(0, "", "keys", "m", "-values", "-revision", revision); got != want {
				c.Errorf("revision %s has %q, want %q", revision, got, want)
			}
		}
		c.expect(1, "revision 4 is beyond the map's revision 3", "keys", "m", "-revision", "4")
		c.expect(2, "-revision has no valid value: expected a whole number", "get", "m", "a", "-revision", "-1")

		m := result(kv.Open[string](c.Context(), c.Node(1), "m"))(c)
		noError(c, m.SetHistory(c.Context(), 1, 1))
		noError(c, m.Close(c.Context()))
		c.expect(1, "compacted: need 1, the oldest is 2; SetHistory", "get", "m", "a", "-revision", "1")
	})
}

func TestPutOfALargeValue(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	eachSource(t, func(c console) {
		put := func(code int, part string, size int, limit string) {
			c.Helper()
			c.input = strings.Repeat("v", size)
			c.expect(code, part, "put", "m", "key", "-", "-max-value-bytes", limit)
		}
		c.input = strings.Repeat("v", 1<<20+1)
		c.expect(1, "-max-value-bytes sets the limit", "put", "m", "key", "-")
		put(2, "-max-value-bytes must be", 1, "0")
		put(1, "MaxProposalBytes", 8<<20, "9000000")
		put(0, "at revision 1", 1<<20, "0x600000")
		put(0, "at revision 2", 6<<20, "6MiB")
		if got := c.expect(0, "", "get", "m", "key", "-raw"); got != c.input {
			c.Errorf("get prints %d bytes", len(got))
		}
		if got := c.expect(0, "", "keys", "m", "-values"); got != "key\t"+c.input+"\n" {
			c.Errorf("keys prints %d bytes", len(got))
		}
	})
}

func TestShardedStoreRefusesWhatOnlyAMapTakes(t *testing.T) {
	t.Parallel()
	simulate(t, "a", func(c console) {
		s := result(sharded.Open[string](c.Context(), c.Node(0), "s", sharded.WithShards(1)))(c)
		c.expect(1, "only a map takes -revision", "get", "s", "key", "-revision", "1")
		c.expect(1, "only a map takes -revision", "keys", "s", "-revision", "1")
		c.input = strings.Repeat("v", 1<<20+1)
		c.expect(1, "only a map takes a value over 1 MiB", "put", "s", "key", "-", "-max-value-bytes", "2000000")
		noError(c, s.Close(c.Context()))
	})
}

func TestRefusedPutNamesTheNodeWithTheLimit(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a a a", func(c console) {
		c.Stop(1)
		c.Config(1).NodeName, c.Config(1).MaxProposalBytes = "small", 64<<10
		noError(c, c.Start(1))
		result(kv.Open[string](c.Context(), c.Node(1), "m"))(c)
		c.healthy()
		for _, size := range []int{100 << 10, 2 << 20} {
			c.input = strings.Repeat("v", size)
			c.expect(1, `MaxProposalBytes of node "small"`, "put", "m", "key", "-", "-max-value-bytes", "6MiB")
		}
	})
}
