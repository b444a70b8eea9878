package kv_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// openMap opens a map on a one-node cluster.
func openMap(ctx context.Context) (m *kv.Map[string], stop func()) {
	dir, err := os.MkdirTemp("", "kv-example")
	check(err)
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir})
	check(err)
	m, err = kv.Open[string](ctx, cc, "example")
	check(err)
	return m, func() { cc.Shutdown(); check(os.RemoveAll(dir)) }
}

func ExampleMap_Grant() {
	ctx := context.Background()
	m, stop := openMap(ctx)
	defer stop()

	lease, err := m.Grant(ctx, 10*time.Second)
	check(err)
	_, err = m.Put(ctx, "services/api/berlin", "10.1.0.1:80", kv.WithLease(lease.ID()))
	check(err)
	lost := make(chan error, 1)
	go func() { lost <- lease.KeepAlive(ctx) }() // register again when it returns

	status, err := m.Lease(lease.ID()).Status(ctx) // on any node, also after a restart
	check(err)
	fmt.Println(status.TTL, status.Keys)
	check(lease.Revoke(ctx))
	_, err = m.Get(ctx, "services/api/berlin")
	fmt.Println(err)
	// Output:
	// 10s [services/api/berlin]
	// key not found
}

func ExampleWithFence() {
	ctx := context.Background()
	m, stop := openMap(ctx)
	defer stop()

	_, err := m.Put(ctx, "order-17/state", "shipped", kv.WithFence("order-17", 8))
	check(err)
	_, err = m.Put(ctx, "order-17/state", "packed", kv.WithFence("order-17", 5)) // an earlier holder
	fmt.Println(errors.Is(err, kv.ErrFenced))
	check(m.DeleteFence(ctx, "order-17"))
	// Output: true
}

func ExampleKeepTTL() {
	ctx := context.Background()
	m, stop := openMap(ctx)
	defer stop()

	_, err := m.Put(ctx, "cart", "fish", kv.WithTTL(time.Minute))
	check(err)
	_, err = m.Put(ctx, "cart", "fish, milk", kv.KeepTTL()) // a new value with the same deadline
	check(err)
	check(m.Renew(ctx, "cart", time.Hour)) // a new deadline with the same value
	e, err := m.Get(ctx, "cart")
	check(err)
	fmt.Println(e.Value, e.Revision, time.Until(e.Expires).Round(time.Hour))
	// Output: fish, milk 2 1h0m0s
}

func ExampleMap_List() {
	ctx := context.Background()
	m, stop := openMap(ctx)
	defer stop()

	revision, err := m.TxnRevision(ctx, func(tx *kv.Txn[string]) error {
		return errors.Join(tx.Put("app/db/host", "a"), tx.Put("app/db/port", "1"), tx.Put("app/name", "cat"))
	})
	check(err)
	for name, err := range m.List(ctx, "app/", "/") {
		check(err)
		fmt.Println(name, "at", revision)
	}
	// Output:
	// app/db/ at 1
	// app/name at 1
}
