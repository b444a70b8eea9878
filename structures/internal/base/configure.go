package base

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/internal/node"
)

const firstConfigureRetry, lastConfigureRetry = time.Second, 30 * time.Second

// Configure runs the part of an Open that may write, such as storing its options. store must be safe to repeat.
//
// If the handle has opened a stored copy under copycat.AllowStale, store runs in the background once the copy is
// current, until it succeeds or the handle stops. It fails, for example, while the version of a node is unknown.
func (h *handle) Configure(ctx context.Context, store func(context.Context) error) error {
	if !node.IsStale(h.node) {
		return store(ctx)
	}
	go func() {
		for pause := firstConfigureRetry; ; pause = min(2*pause, lastConfigureRetry) {
			err := h.Sync(context.Background(), nil) // like store, it ends with the subscription
			if err == nil {
				err = store(context.Background())
			}
			if err == nil {
				return
			}
			select {
			case <-time.After(pause):
				node.Logger(h.node).Warn("the options of Open are not stored yet", "structure_name", h.name, "error", err)
			case <-h.Done():
				return
			}
		}
	}()
	return nil
}
