package main

import (
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestStatusOfALostSite(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "oslo oslo rome rome", func(c console) {
		rome := c.on(2)
		c.expect(0, "is oslo", "primary", "-set", "oslo")
		for _, name := range []string{"orders", "users", "carts", "prices", "stock"} {
			c.expect(0, "", "create", "map", name)
		}
		time.Sleep(time.Minute)
		healthy := c.expect(0, "orders", "status")
		for deadline := time.Now().Add(10 * time.Minute); strings.Contains(healthy, "balancing") && time.Now().Before(deadline); {
			time.Sleep(5 * time.Second)
			healthy = c.expect(0, "orders", "status")
		}
		c.Log("\n" + healthy)
		if first, _, _ := strings.Cut(healthy, "\n"); !strings.HasSuffix(first, "  healthy") || strings.Count(healthy, "\n") > 22 {
			c.Error("the status does not begin with its verdict, or is too long")
		}
		if strings.Contains(healthy, "level") || strings.Contains(healthy, "waits") {
			c.Error("the status shows what does not apply")
		}
		c.expect(0, "founded at that level", "status", "-verbose")

		c.Crash(0)
		c.Crash(1)
		time.Sleep(time.Minute)
		status := rome.expect(0, "critical: data center oslo unreachable; 6 of 6 structures unavailable", "status")
		wait := rome.expect(1, "not healthy after", "wait", "-timeout", "10s")
		for _, text := range []string{status, wait} {
			c.Log("\n" + text)
			if strings.Count(text, "copycat promote") != 1 || strings.Contains(text, "CRITICAL") {
				c.Error("the cause is not shown once")
			}
			if !strings.Contains(text, "the catalog") || strings.Contains(text, "000000000000000") {
				c.Error("the catalog is not named")
			}
		}
		if ulid.MatchString(wait) {
			c.Error("wait shows an ID")
		}
		rome.expect(0, "CRITICAL no_quorum of the catalog", "status", "-verbose")
		rome.expect(4, "2 nodes are stopped or cut off", "status", "-check")
	})
}
