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
	_, err = v.Set(ctx, "info")
	check(err)

	level, err := v.Get(ctx)
	check(err)
	fmt.Println(level.Value, "at revision", level.Revision)
	_, err = v.CompareAndSwap(ctx, level.Revision, "debug") // value.ErrConflict if another write came first
	check(err)
	check(v.Close(ctx))
	// Output: info at revision 1
}

func ExampleCounter() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "value-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	visits, err := value.OpenCounter(ctx, cc, "visits")
	check(err)
	total, err := visits.Add(ctx, 5) // concurrent calls never conflict
	check(err)
	fmt.Println(total)
	check(visits.Close(ctx))
	// Output: 5
}
