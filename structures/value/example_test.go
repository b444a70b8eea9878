package value_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/value"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "value-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	v, err := value.Open[string](ctx, cc, "log-level")
	check(err)
	old, err := v.Get(ctx)
	check(err)
	revision, err := v.CompareAndSwap(ctx, old.Revision, "debug")
	check(err) // value.ErrConflict if another write came first

	visits, err := value.OpenCounter(ctx, cc, "visits")
	check(err)
	total, err := visits.Add(ctx, 5)
	check(err)
	fmt.Println(revision, total)

	check(visits.Close(ctx))
	check(v.Close(ctx))
	// Output:
	// 1 5
}
