package lock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func compact(ctx context.Context, token uint64) error {
	fmt.Println("compacting with token", token)
	return ctx.Err()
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
	hold, err := l.Lock(ctx) // waits for the lock; TryLock would return lock.ErrLocked
	check(err)
	err = compact(hold.Context(), hold.Token()) // this context ends if the lock is lost
	check(errors.Join(err, hold.Unlock(ctx)))
	check(l.Close(ctx))

	stock, err := kv.Open[int](ctx, cc, "stock")
	check(err)
	orders, err := lock.OpenSet(ctx, cc, "orders", lock.WithTTL(2*time.Second), lock.WithLabel("worker-1"))
	check(err)
	order, err := orders.Lock(ctx, "order-17")
	check(err)
	_, err = stock.Put(ctx, "order-17/apples", 2, kv.WithFence("order-17", order.Token())) // kv.ErrFenced after a higher token
	check(errors.Join(err, order.Unlock(ctx)))
	// Output:
	// compacting with token 1
}

func ExampleHold_Context() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "lock-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()
	l, err := lock.Open(ctx, cc, "compactor")
	check(err)

	hold, err := l.Lock(ctx)
	check(err)
	work := hold.Context() // pass it to everything that must stop when the lock is lost
	fmt.Println("while held:", work.Err())
	check(hold.Unlock(ctx))
	<-work.Done()
	fmt.Println("released:", errors.Is(context.Cause(work), structures.ErrReleased))

	check(l.Close(ctx))
	// Output:
	// while held: <nil>
	// released: true
}

func ExampleOpenSet() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "lock-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()
	m, err := kv.Open[int](ctx, cc, "stock")
	check(err)

	orders, err := lock.OpenSet(ctx, cc, "orders", lock.WithTTL(2*time.Second), lock.WithLabel("worker-1"))
	check(err)
	hold, err := orders.Lock(ctx, "order-17")
	check(err)
	_, err = m.Put(ctx, "k", 1, kv.WithFence("order-17", hold.Token())) // kv.ErrFenced after a higher token
	check(err)
	status, err := orders.Status(ctx, "order-17")
	check(err)
	fmt.Println("held by", status.Label)
	check(hold.Unlock(ctx))

	check(orders.Close(ctx))
	// Output:
	// held by worker-1
}
