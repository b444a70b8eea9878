package lock_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/lock"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "lock-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	l, err := lock.Open(ctx, cc, "compactor", lock.WithTTL(2*time.Second))
	check(err)
	hold, err := l.Lock(ctx)
	check(err)
	select {
	case <-hold.Done(): // the lock is lost: stop the work
	default:
		fmt.Println("compacting with token", hold.Token())
	}
	check(hold.Unlock(ctx))

	check(l.Close(ctx))
	// Output:
	// compacting with token 1
}
