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
