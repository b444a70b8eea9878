package archive

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memstore"
)

func TestHungCallsAreAbandonedAndBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mount, back := new(memstore.Store), make(chan struct{})
		mount.SetHook(func(_ context.Context, _ memstore.Op, _ string, do func() error) error {
			<-back
			return do()
		})
		store := &interruptible{store: struct{ Store }{mount}}
		for range maxAbandoned {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := store.Read(ctx, "x")
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("a hung read: %v", err)
			}
		}
		if err := store.Delete(t.Context(), "x"); err == nil || !strings.Contains(err.Error(), "still hang") {
			t.Errorf("beyond the bound: %v", err)
		}
		close(back)
		synctest.Wait()
		if err := store.Create(t.Context(), "x", nil); err != nil {
			t.Errorf("after the mount has returned: %v", err)
		}
	})
}
