package kv_test

import (
	"context"
	"fmt"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// page returns up to two keys from start on, and the next page's start, which is empty after the last page.
func page(ctx context.Context, m *kv.Map[int], revision uint64, start string) (keys []string, next string, err error) {
	view, err := m.ViewAt(ctx, revision)
	if err != nil {
		return nil, "", err // after kv.ErrCompacted, the client starts over
	}
	for key := range view.Keys(kv.Span{Start: start}) {
		if len(keys) == 2 {
			return keys, key, nil
		}
		keys = append(keys, key)
	}
	return keys, "", nil
}

// A service pages through a map. The client sends the first request's revision with each later one, to any node.
func ExampleMap_ViewAt() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "kv-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir})
	check(err)
	defer cc.Shutdown()
	m, err := kv.Open[int](ctx, cc, "accounts")
	check(err)
	_, err = m.Batch().Put("a", 1).Put("b", 2).Put("c", 3).Commit(ctx)
	check(err)

	now, err := m.View(ctx)
	check(err)
	first, next, err := page(ctx, m, now.Revision(), "")
	check(err)
	_, err = m.Batch().Delete("c").Put("d", 4).Commit(ctx)
	check(err)
	second, _, err := page(ctx, m, now.Revision(), next)
	check(err)
	fmt.Println(first, second)
	// Output: [a b] [c]
}

func ExampleWithMaxValueBytes() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "kv-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir})
	check(err)
	defer cc.Shutdown()
	model := make([]byte, 2<<20)

	models, err := kv.Open[[]byte](ctx, cc, "models", kv.WithMaxValueBytes(6<<20))
	check(err)
	_, err = models.Put(ctx, "ranking", model)
	check(err)

	e, err := models.Get(ctx, "ranking")
	check(err)
	fmt.Println(len(e.Value))
	// Output: 2097152
}
