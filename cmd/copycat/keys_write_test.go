package main

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// shownKey is what get -json prints.
type shownKey struct {
	Value                    string
	Revision, Lease, Session uint64
	Expires                  time.Time
}

func (c console) key(name, key string) (shown shownKey) {
	c.Helper()
	noError(c, json.Unmarshal([]byte(c.expect(0, "", "get", name, key, "-json")), &shown))
	return shown
}

// exerciseEdits corrects keys of an empty map or sharded store.
func (c console) exerciseEdits(name string) {
	c.expect(5, `key "k" does not exist`, "put", name, "k", "lost", "-if-revision", "1")
	c.expect(0, "", "put", name, "k", "first", "-if-absent")
	stale := fmt.Sprint(c.key(name, "k").Revision)
	c.expect(5, "has revision "+stale, "put", name, "k", "lost", "-if-absent")
	c.expect(0, `"existed":true`, "put", name, "k", "second", "-if-revision", stale, "-json")
	c.expect(5, "revision conflict", "put", name, "k", "lost", "-if-revision", stale, "-clear-ttl")
	c.expect(5, "revision conflict", "del", name, "k", "-yes", "-if-revision", stale)
	current := c.key(name, "k")
	if current.Value != "second" {
		c.Errorf("after the conflicts the key is %+v", current)
	}
	c.expect(0, "deleted k", "del", name, "k", "-yes", "-if-revision", fmt.Sprint(current.Revision))

	c.expect(0, "", "put", name, "k", "expiring", "-keep-ttl", "-ttl", "1h")
	expiring := c.key(name, "k")
	c.expect(1, "expires at "+expiring.Expires.Format(time.RFC3339), "put", name, "k", "lost")
	c.expect(1, "-keep-ttl", "put", name, "k", "lost", "-if-revision", fmt.Sprint(expiring.Revision))
	c.expect(0, "", "put", name, "k", "kept", "-keep-ttl", "-ttl", "2h", "-if-revision", fmt.Sprint(expiring.Revision))
	if kept := c.key(name, "k"); kept.Value != "kept" || !kept.Expires.Equal(expiring.Expires) {
		c.Errorf("-keep-ttl has turned %+v into %+v", expiring, kept)
	}
	c.expect(0, "", "put", name, "k", "replaced", "-ttl", "3h")
	if replaced := c.key(name, "k"); replaced.Expires.Sub(expiring.Expires) < 2*time.Hour {
		c.Errorf("-ttl has turned %+v into %+v", expiring, replaced)
	}
	c.expect(0, "", "put", name, "k", "permanent", "-clear-ttl")
	c.expect(0, "", "put", name, "k", "no flag is needed now")
	c.expect(0, "", "put", name, "brief", "v", "-ttl", "1s")
	time.Sleep(2 * time.Second)
	c.expect(0, `"existed":false`, "put", name, "brief", "it has expired", "-json")
}

func TestEditsOfAMap(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	eachSource(t, func(c console) {
		c.exerciseEdits("m")
		c.expect(0, "", "put", "m", "k", "fenced", "-fence", "job", "-token", "7")
		c.expect(1, `fence "job" is at 7`, "put", "m", "k", "lost", "-fence", "job", "-token", "6")
	})
}

func TestEditsOfAShardedStore(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a", func(c console) {
		result(sharded.Open[string](c.Context(), c.Node(0), "served", sharded.WithShards(2)))(c)
		c.exerciseEdits("served")
		c.expect(1, "only a map takes -lease", "put", "served", "k", "v", "-lease", "1")

		s := result(sharded.Open[string](c.Context(), c.Node(0), "closed", sharded.WithShards(1)))(c)
		result(s.Put(c.Context(), "other", "v"))(c)
		noError(c, s.Close(c.Context()))
		c.exerciseEdits("closed")
	})
}

func TestPutKeepsALeaseOrASessionOnlyIfTold(t *testing.T) {
	t.Parallel()
	simulate(t, "a", func(c console) {
		ctx, m := c.Context(), openMap(c, c.Node(0), "m")
		lease := result(m.Grant(ctx, time.Hour))(c)
		c.expect(0, "", "put", "m", "leased", "v", "-lease", fmt.Sprint(uint64(lease.ID())))
		c.expect(1, "lease not found", "put", "m", "leased", "lost", "-lease", "12345")
		result(m.Put(ctx, "bound", "v", kv.WithSession()))(c)

		c.expect(1, fmt.Sprint("ends with lease ", c.key("m", "leased").Lease), "put", "m", "leased", "lost")
		c.expect(1, fmt.Sprint("ends with session ", c.key("m", "bound").Session), "put", "m", "bound", "lost")
		c.expect(0, "", "put", "m", "leased", "kept", "-keep-ttl")
		c.expect(0, "", "put", "m", "bound", "kept", "-keep-ttl")
		noError(c, lease.Revoke(ctx))
		noError(c, m.Close(ctx))
		if left := c.expect(0, "", "keys", "m"); left != "" {
			c.Errorf("keys have outlived their lease or session: %q", left)
		}
	})
}

func TestContradictoryEditsAreRefused(t *testing.T) {
	t.Parallel()
	simulate(t, "a", func(c console) {
		openMap(c, c.Node(0), "m")
		c.expect(2, "not both", "put", "m", "k", "v", "-if-absent", "-if-revision", "1")
		c.expect(2, "-clear-ttl goes with none", "put", "m", "k", "v", "-clear-ttl", "-keep-ttl")
		c.expect(2, "-clear-ttl goes with none", "put", "m", "k", "v", "-clear-ttl", "-ttl", "1s")
		c.expect(2, "need each other", "put", "m", "k", "v", "-token", "1")
		c.expect(2, "whole number", "put", "m", "k", "v", "-if-revision", "")
		c.expect(2, "not both", "del", "m", "-prefix", "k", "-if-revision", "1")
	})
}
