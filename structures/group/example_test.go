package group_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/group"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "group-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	g, err := group.Open[string](ctx, cc, "workers")
	check(err)
	membership, err := g.Join(ctx, "worker-1", "berlin:8080")
	check(err)

	for event, err := range g.Watch(copycat.RequireQuorum(ctx)) {
		check(err)
		fmt.Println(event.Member.Name, "at", event.Member.Metadata, event.Type)
		if event.Type == group.Left {
			break
		}
		check(membership.Leave(ctx))
	}

	check(g.Close(ctx))
	// Output:
	// worker-1 at berlin:8080 joined
	// worker-1 at berlin:8080 left
}
