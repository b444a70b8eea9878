package copycat_test

import (
	"bytes"
	"context"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// A map comes back from a backup under a new name, beside the live one.
func ExampleBackup() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	orders, err := kv.Open[int](ctx, cc, "orders")
	check(err)
	_, err = orders.Put(ctx, "tea", 2)
	check(err)

	var file bytes.Buffer // or any io.Writer
	_, err = copycat.Backup(ctx, cc, &file, copycat.BackupOptions{})
	check(err)

	only := copycat.RestoreOptions{Structures: []copycat.ID{*copycat.NamedID("orders")}}
	_, err = copycat.RestoreStructure(ctx, cc, &file, copycat.NamedID("orders-yesterday"), only)
	check(err)

	yesterday, err := kv.Open[int](ctx, cc, "orders-yesterday")
	check(err)
	tea, err := yesterday.Get(ctx, "tea")
	check(err)
	fmt.Println(tea.Value)
	// Output: 2
}
