package keeper

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat/id"
)

// usage tracks whether the program has begun to use an Opening. Until then its last writes went to the
// Opening before, and AwaitStandby must not confirm them by looking at the structures that have replaced those.
type usage struct {
	begun atomic.Bool

	mu      sync.Mutex
	pending map[id.Structure]func()
}

// openingKey finds the Opening in its own context.
type openingKey struct{}

// OnceUsed returns a subscription's Attached hook, which calls note when the program uses the Opening. It returns nil
// unless the keeper has reopened by itself. o may be nil.
func (o *Opening) OnceUsed(note func(id.Group)) func(id.Group) {
	if !o.MustExist() {
		return nil
	}
	u := &o.usage
	return func(g id.Group) {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.begun.Load() {
			note(g)
			return
		}
		if u.pending == nil {
			u.pending = make(map[id.Structure]func())
		}
		u.pending[g.Structure] = func() { note(g) }
	}
}

// NoteUse notes a call by a loop that an open function has started, which has the handle without Keeper.Get.
func NoteUse(ctx context.Context) {
	if o, isOpening := ctx.Value(openingKey{}).(*Opening); isOpening && o.ctx.Err() == nil {
		o.use()
	}
}

func (o *Opening) use() {
	u := &o.usage
	if u.begun.Load() {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, note := range u.pending {
		note()
	}
	u.pending = nil
	u.begun.Store(true)
}
