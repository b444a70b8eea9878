//go:build system

package encryption

import (
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// The subscriber counts, so this works for encrypted structures too.
func TestMetricsShowContents(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, c *virtual.Cluster) {
		ctx, cc := within(t), must(copycat.Encrypted(c.Node(0), keyring(t, 1)))(t)
		m, second := must(kv.Open[string](ctx, cc, `a "map"`))(t), must(kv.Open[string](ctx, cc, `a "map"`))(t)
		must(m.Put(ctx, "k", "v"))(t)
		must(must(sharded.Open[string](ctx, cc, "store", sharded.WithShards(1)))(t).Put(ctx, "k", "v"))(t)
		q := must(queue.Open[string](ctx, cc, "jobs"))(t)
		for range 3 {
			must(q.Put(ctx, "job"))(t)
		}
		must(q.Take(ctx))(t)
		must(must(lock.Open(ctx, cc, "door"))(t).Lock(ctx))(t)
		waiter := must(lock.Open(ctx, cc, "door"))(t)
		go func() { _, _ = waiter.Lock(ctx) }() // until the test ends
		time.Sleep(time.Second)
		want := func(n int, metric, name string, value int) {
			t.Helper()
			var text strings.Builder
			check(t, c.Node(0).WriteMetrics(&text))
			if got := regexp.MustCompile(fmt.Sprintf(`(?m)^copycat_structure_%s\{.*name="%s".*\} %d$`, metric, name, value)).FindAllString(text.String(), -1); len(got) != n {
				t.Errorf("%s of %s: got %q, want %d series with %d", metric, name, got, n, value)
			}
		}
		want(1, "keys", `a \\"map\\"`, 1)
		want(1, "keys", `store.+`, 1)
		want(1, "queue_ready", "jobs", 2)
		want(1, "queue_in_flight", "jobs", 1)
		want(1, "queue_dead_letters", "jobs", 0)
		want(1, "queue_oldest_age_seconds", "jobs", 1)
		want(1, "lock_waiters", "door", 1)
		check(t, m.Close(ctx))
		check(t, second.Close(ctx))
		want(0, "keys", `a .*`, 1)
	})
}

func TestJSONLogsAreReadable(t *testing.T) {
	var logs tape
	simulate(t, 3, func(_ int, cfg *copycat.Config) {
		cfg.Logger = slog.New(slog.NewJSONHandler(&logs, &slog.HandlerOptions{Level: slog.LevelDebug}))
		cfg.ReplaceAfter = 5 * time.Second
	}, func(t *testing.T, c *virtual.Cluster) {
		must(must(kv.Open[string](within(t), c.Node(2), "orders"))(t).Put(within(t), "k", "v"))(t)
		c.Kill(2)
		check(t, c.Start(c.Add(nil)))
		time.Sleep(30 * time.Second)
		logs.mu.Lock()
		defer logs.mu.Unlock()
		if found := regexp.MustCompile(`.*("\w+":(\[\d|\[\[|\{)|"within":\d).*`).Find(logs.data); found != nil || !strings.Contains(string(logs.data), `"within":"30s"`) {
			t.Errorf("in %d bytes of logs: %s", len(logs.data), found)
		}
	})
}
