package copycat_test

import (
	"context"
	"fmt"
	"strings"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

func ExampleParseKeyring() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	text := strings.Repeat("5a", 32) // a real program reads this from a file of copycat keygen

	ring, err := copycat.ParseKeyring(text) // the contents of orders.keys
	check(err)
	orders, err := kv.Open[string](ctx, cc, "orders", kv.WithKeyring(ring))
	check(err)
	_, err = orders.Put(ctx, "4711", "paid")
	check(err)

	order, err := orders.Get(ctx, "4711")
	check(err)
	fmt.Println(order.Value)
	// Output: paid
}
