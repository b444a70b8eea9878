//go:build !service

// Command tutorial is the key-value store that docs/guide/tutorial.md builds. With the build tag "service" it is
// the HTTP service of the last step.
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
)

func main() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "tutorial")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	config := copycat.DefaultConfig()
	config.CopyCatDataDir = dir
	config.CopyCatPort, config.GossipPort = 0, 0 // random ports, because no peer dials this node
	config.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	cc, err := copycat.NewCopyCat(config)
	check(err)
	defer cc.Shutdown()

	s, err := open(ctx, cc)
	check(err)
	watch, err := s.feed.Listen(copycat.RequireQuorum(ctx)) // Next fails if this node is cut off
	check(err)

	_, err = s.write(ctx, change{Op: "put", Key: "cat", Value: []byte("asleep")})
	check(err)
	_, err = s.write(ctx, change{Op: "put", Key: "mouse", Value: []byte("here"), TTL: 200 * time.Millisecond})
	check(err)
	for range 3 {
		event, err := watch.Next(ctx)
		check(err)
		fmt.Println(event.Value.Op, event.Value.Key)
	}
	value, _, err := s.get(ctx, "cat")
	check(err)
	fmt.Println("cat is", value)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
