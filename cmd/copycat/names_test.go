package main

import (
	"os"
	"testing"
	"time"
)

// A non-voting node knows no names, so it needs the catalog for them.
func TestDataCommandWaitsForTheCatalog(t *testing.T) {
	simulate(t, "a a a a-", func(c console) {
		c = c.on(3)
		c.on(0).expect(0, "", "create", "map", "orders")
		c.healthy()
		takes := func(least, most time.Duration, code int, part string, args ...string) {
			t.Helper()
			began := time.Now()
			c.expect(code, part, args...)
			if took := time.Since(began); took < least || took > most {
				t.Errorf("copycat %q took %s, want %s to %s", args, took, least, most)
			}
		}
		takes(0, time.Second, 1, `the nearest name is "orders"`, "get", "order", "tea")

		c.Isolate(0)
		c.Isolate(1)
		takes(8*time.Second, 9*time.Second, 1, "catalog", "put", "-timeout", "8s", "DIR", "orders", "tea", "1")
		takes(0, 4*time.Second, 1, "catalog", "forget", "-structure", "orders", "-yes", "DIR")
		takes(7*time.Second, 8*time.Second, 1, "catalog", "lock", "-timeout", "8s", "DIR", "nightly", "--", os.Args[0], "-test.run=^$")
		time.AfterFunc(10*time.Second, c.Heal)
		takes(10*time.Second, time.Minute, 0, "", "put", "-timeout", "1m", "DIR", "orders", "tea", "2")
		c.expect(0, "2", "get", "orders", "tea")
	})
}
