//go:build system

package procrig

import (
	"context"
	"sync"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// mapRequest puts the only key of a map, or gets it if Put is zero.
type mapRequest struct {
	Name string
	Put  int
}

type mapAnswer struct {
	Value int
	Err   string
}

// mapService opens each map at its first use, with the leader in dc1. Its puts and gets may overlap.
func mapService() Service {
	var mu sync.Mutex
	opened := make(map[string]*kv.Map[int])
	open := func(ctx context.Context, cc copycat.CopyCat, name string) (_ *kv.Map[int], err error) {
		mu.Lock()
		defer mu.Unlock()
		if opened[name] == nil {
			opened[name], err = kv.Open[int](ctx, cc, name, kv.WithPlacement(copycat.WithPreferredDataCenter("dc1")))
		}
		return opened[name], err
	}
	do := func(ctx context.Context, cc copycat.CopyCat, q mapRequest) (int, error) {
		m, err := open(ctx, cc, q.Name)
		if err != nil {
			return 0, err
		}
		if q.Put != 0 {
			_, err = m.Put(ctx, "key", q.Put)
			return q.Put, err
		}
		entry, err := m.Get(ctx, "key")
		return entry.Value, err
	}
	return NewService("map", func(cc copycat.CopyCat, q mapRequest) mapAnswer {
		ctx, cancel := context.WithTimeout(context.Background(), callPatience*3/4)
		defer cancel()
		value, err := do(ctx, cc, q)
		if err != nil {
			return mapAnswer{Err: err.Error()}
		}
		return mapAnswer{Value: value}
	})
}
