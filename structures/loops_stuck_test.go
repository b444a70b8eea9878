package structures_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/queue"
)

// stuckWarnings receives a node's warnings about stuck handlers.
type stuckWarnings chan string

func (w stuckWarnings) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "handler is stuck") {
		w <- string(line)
	}
	return len(line), nil
}

// expect waits for a minute, in which there must be one warning for each of the texts.
func (w stuckWarnings) expect(t *testing.T, texts ...string) {
	t.Helper()
	time.Sleep(time.Minute)
	if len(w) != len(texts) {
		t.Fatalf("%d warnings, want %q", len(w), texts)
	}
	for _, text := range texts {
		if line := <-w; !strings.Contains(line, text) {
			t.Errorf("the warning lacks %q: %s", text, line)
		}
	}
}

func withStuckWarnings(t *testing.T, test func(*testing.T, copycat.CopyCat, stuckWarnings)) {
	t.Parallel()
	warnings := make(stuckWarnings, 100)
	configure := func(_ int, cfg *copycat.Config) { cfg.Logger = slog.New(slog.NewTextHandler(warnings, nil)) }
	virtual.Run(t, virtual.Options{Nodes: 1, Configure: configure}, func(t *testing.T, c *virtual.Cluster) { test(t, c.Node(0), warnings) })
}

func TestStuckWorkersAreCounted(t *testing.T) {
	withStuckWarnings(t, func(t *testing.T, cc copycat.CopyCat, warnings stuckWarnings) {
		q := openQueue(t, cc, queue.WithDeliveryTimeout(5*time.Second), queue.WithRetry(queue.Retry{MaxAttempts: 1}))
		ctx, cancel := context.WithCancel(t.Context())
		unblock := make(chan struct{})
		ended := rig.Go(func() (struct{}, error) {
			return struct{}{}, q.Consume(ctx, 2, func(ctx context.Context, d job) error {
				switch d.Value {
				case "hangs":
					<-unblock
				case "cleans up":
					<-ctx.Done()
					time.Sleep(5 * time.Second)
				case "acknowledges first":
					rig.Is(t, d.Ack(t.Context()), nil)
					time.Sleep(30 * time.Second)
				}
				return nil
			})
		})
		put := func(value string) uint64 { return rig.Must(q.Put(ctx, value))(t) }
		warnings.expect(t, fmt.Sprintf(`item=%d cause="delivery timed out" stuck_workers=1 workers=2`, put("hangs")))
		put("cleans up")
		put("acknowledges first")
		warnings.expect(t)
		put("hangs")
		warnings.expect(t, "stuck_workers=2 workers=2")
		unblock <- struct{}{}
		unblock <- struct{}{}
		put("hangs")
		warnings.expect(t, "stuck_workers=1 workers=2")
		close(unblock)
		cancel()
		rig.Is(t, rig.Err(ended()), context.Canceled)
	})
}

func TestStuckHandlersOfLogsAndElections(t *testing.T) {
	withStuckWarnings(t, func(t *testing.T, cc copycat.CopyCat, warnings stuckWarnings) {
		l, e := rig.Must(eventlog.Open[int](t.Context(), cc, "l"))(t), rig.Must(election.Open[int](t.Context(), cc, "e"))(t)
		rig.Must(l.Append(t.Context(), 7))(t)
		unblock := make(chan struct{})
		hang := func() error { <-unblock; return nil }
		consume := func(ctx context.Context) error {
			return l.Consume(ctx, "mail", func(context.Context, eventlog.Event[int]) error { return hang() })
		}
		lead := func(ctx context.Context) error {
			return e.Run(ctx, 1, func(context.Context, term) error { return hang() })
		}
		check := func(loop func(context.Context) error, afterCancel func(), want ...string) {
			ctx, cancel := context.WithCancel(t.Context())
			ended := rig.Go(func() (struct{}, error) { return struct{}{}, loop(ctx) })
			warnings.expect(t) // a handler may take any time while its context is live
			cancel()
			afterCancel()
			warnings.expect(t, want...)
			unblock <- struct{}{}
			rig.Is(t, rig.Err(ended()), context.Canceled)
		}
		check(consume, func() {}, "consumer.name=mail consumer.offset=1 ")
		check(lead, func() {}, "election=e term=")
		check(lead, cc.Shutdown)
	})
}
