package kv_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "kv-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()

	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir}) // no peers: a one-node cluster
	check(err)
	defer cc.Shutdown()

	m, err := kv.Open[int](ctx, cc, "accounts") // the same map on every node
	check(err)
	_, err = m.Put(ctx, "a", 10, kv.WithTTL(time.Minute))
	check(err)
	e, err := m.Get(ctx, "a") // linearizable: one round trip to the leader, then a local read
	check(err)
	fmt.Println(e.Value, e.Revision)
	check(m.Close(ctx))
	// Output: 10 1
}

func ExampleMap() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "kv-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	m, err := kv.Open[int](ctx, cc, "stock")
	check(err)
	defer func() { check(m.Close(ctx)) }()
	_, err = m.Put(ctx, "fruit/apples", 10)
	check(err)

	e, err := m.Get(ctx, "fruit/apples") // kv.ErrNotFound if the key does not exist
	check(err)
	_, err = m.CompareAndSwap(ctx, e.Key, e.Revision, e.Value-1) // kv.ErrConflict if another write came first
	check(err)

	for e, err := range m.Range(ctx, kv.Prefix("fruit/")) {
		check(err)
		fmt.Println(e.Key, e.Value)
	}

	lease, err := m.Grant(ctx, 10*time.Second)
	check(err)
	_, err = m.Put(ctx, "carts/berlin/apples", 2, kv.WithLease(lease.ID()))
	check(err)
	lost := make(chan error, 1)
	go func() { lost <- lease.KeepAlive(ctx) }() // when it returns, grant a new lease and put the keys again

	err = m.Txn(ctx, func(tx *kv.Txn[int]) error {
		apples, err := tx.Get("fruit/apples")
		if err != nil {
			return err
		}
		return errors.Join(tx.Delete(apples.Key), tx.Put("sold/apples", apples.Value))
	})
	check(err)

	for event, err := range m.Watch(copycat.RequireQuorum(ctx), kv.Key(e.Key), e.Revision+1) {
		check(err)
		if event.New == nil { // deleted or expired
			fmt.Println(event.Key, "is gone, and was", event.Old.Value)
			break
		}
		fmt.Println(event.Key, "is now", event.New.Value)
	}

	deleted, err := m.Delete(ctx, "sold/apples")
	check(err)
	check(m.Compact(ctx, deleted.Revision))
	_, err = m.ViewAt(ctx, deleted.Revision-1)
	fmt.Println(errors.Is(err, kv.ErrCompacted)) // true

	models, err := kv.Open[[]byte](ctx, cc, "models", kv.WithMaxValueBytes(6<<20))
	check(err)
	_, err = models.Put(ctx, "ranking", make([]byte, 2<<20))
	check(err)
	// Output:
	// fruit/apples 9
	// fruit/apples is now 9
	// fruit/apples is gone, and was 9
	// true
}

func ExampleWatcher() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "kv-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir})
	check(err)
	defer cc.Shutdown()
	m, err := kv.Open[int](ctx, cc, "settings")
	check(err)

	w := m.Watcher(kv.Key("rare"), 0)
	for _, key := range []string{"busy", "busy", "rare"} {
		_, err = m.Put(ctx, key, 1)
		check(err)
	}
	for event, err := range w.Events(copycat.RequireQuorum(ctx)) {
		check(err)
		fmt.Println(event.Key, "changed; before it, the watcher was current up to", w.Revision())
		break
	}
	fmt.Println("resume from", w.Revision()+1)
	// Output:
	// rare changed; before it, the watcher was current up to 2
	// resume from 4
}

func ExampleWithPlacement() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "kv-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir})
	check(err)
	defer cc.Shutdown()

	m, err := kv.Open[string](ctx, cc, "routes", kv.WithPlacement(copycat.WithReadDelay(250*time.Millisecond)))
	check(err)
	_, err = m.Put(ctx, "eu", "frankfurt") // takes 250 ms longer
	check(err)
	e, err := m.Get(ctx, "eu") // linearizable, from local memory, in every data center
	check(err)
	fmt.Println(e.Value)
	// Output: frankfurt
}
