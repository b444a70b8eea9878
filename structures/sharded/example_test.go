package sharded_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "sharded-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir})
	check(err)
	defer cc.Shutdown()

	store, err := sharded.Open[int](ctx, cc, "accounts", sharded.WithShards(2)) // on every server
	check(err)
	_, err = store.Batch().Put("{42}/cash", 10).Put("{42}/savings", 90).Commit(ctx, sharded.WithIdempotencyKey("open"))
	check(err)
	check(store.Grow(ctx, 3))
	e, _, err := store.Get(ctx, "{42}/savings", copycat.Linearizable)
	check(err)

	fmt.Println(e.Value)
	check(store.Close(ctx))
	// Output: 90
}

func ExampleStore() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "sharded-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	store, err := sharded.Open[int](ctx, cc, "accounts", sharded.WithShards(2)) // on every server
	check(err)
	defer func() { check(store.Close(ctx)) }()
	_, err = store.Put(ctx, "{42}/cash", 100)
	check(err)

	e, _, err := store.Get(ctx, "{42}/cash", copycat.Linearizable) // sharded.ErrNotFound if the key does not exist
	check(err)
	_, err = store.Put(ctx, e.Key, e.Value-10, sharded.IfRevision(e.Revision)) // sharded.ErrConflict if another write came first
	check(err)

	page, err := store.List(ctx, sharded.Query{Prefix: "{42}/"}) // for more, pass page.Next as After
	check(err)
	for _, e := range page.Entries {
		fmt.Println(e.Key, e.Value)
	}

	_, err = store.Batch().Put("{42}/cash", 10).Put("{42}/savings", 90).Commit(ctx, sharded.WithIdempotencyKey("open"))
	check(err)

	w, err := store.Watch(ctx, "{42}/", "") // the empty cursor means from now on
	check(err)
	defer w.Close()
	_, err = store.Put(ctx, "{42}/cash", 100)
	check(err)

	event, err := w.Next(ctx)
	check(err)
	fmt.Println(event.Type, event.Key, event.Value)

	_, err = store.Delete(ctx, "{42}/savings")
	check(err)
	check(store.Compact(ctx))

	orders, err := sharded.Open[string](ctx, cc, "orders", sharded.WithShards(2), sharded.WithDeduplicationWindow(time.Hour))
	check(err)
	_, err = orders.Put(ctx, "order/7", "placed", sharded.WithIdempotencyKey("request-1")) // sharded.ErrFull at the limit
	check(err)
	_, err = orders.Put(ctx, "order/7", "paid")
	check(err)

	late, err := orders.Put(ctx, "order/7", "placed", sharded.WithIdempotencyKey("request-1"))
	check(err)
	fmt.Println(late.Replayed) // true, and the order stays paid
	// Output:
	// {42}/cash 90
	// put {42}/cash 100
	// true
}

func ExampleStore_Watch() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "sharded-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()
	store, err := sharded.Open[int](ctx, cc, "accounts", sharded.WithShards(2))
	check(err)

	w, err := store.Watch(ctx, "{42}/", "") // the empty cursor means from now on
	check(err)
	defer w.Close()
	_, err = store.Put(ctx, "{42}/cash", 100)
	check(err)

	event, err := w.Next(ctx)
	check(err)
	fmt.Println(event.Type, event.Key, event.Value)
	// Output: put {42}/cash 100
}
