package copycat_test

import (
	"context"
	"log"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

func ExampleParseKeyring() {
	ctx := context.Background()
	cc, err := copycat.NewCopyCat(copycat.DefaultConfig())
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()

	text, err := os.ReadFile("orders.keys")
	if err != nil {
		log.Fatal(err)
	}
	ring, err := copycat.ParseKeyring(string(text))
	if err != nil {
		log.Fatal(err)
	}
	orders, err := kv.Open[string](ctx, cc, "orders", kv.WithKeyring(ring))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := orders.Put(ctx, "4711", "paid"); err != nil {
		log.Fatal(err)
	}
}
