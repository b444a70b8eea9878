package kv_test

import (
	"context"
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

	err = m.Txn(ctx, func(tx *kv.Txn[int]) error {
		e, err := tx.Get("a")
		if err != nil {
			return err
		}
		return tx.Put("a", e.Value+1)
	})
	check(err)

	for event, err := range m.Watch(copycat.RequireQuorum(ctx), kv.Key("a"), e.Revision+1) {
		check(err)
		fmt.Println(event.Type, event.Old.Value, event.New.Value)
		if event.New.Value > 10 {
			break
		}
	}
	check(m.Close(ctx))
	// Output:
	// 10 1
	// put 10 11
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
	_, err = m.Delete(ctx, "fruit/apples")
	check(err)
	check(m.Close(ctx))
	// Output: fruit/apples 9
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
