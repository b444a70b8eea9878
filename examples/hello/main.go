// Command hello adds to a replicated counter once a second. The README and docs/guide/getting-started.md begin with it.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
)

func main() {
	ctx, config := context.Background(), copycat.DefaultConfig()
	config.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	check(config.ParseFlags(flag.CommandLine, os.Args[1:]))
	if flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q", flag.Arg(0))
	}
	cc, err := copycat.NewCopyCat(config) // without peers, a one-node cluster
	check(err)
	defer cc.Shutdown()

	visits, err := copycat.TypedMachine[int, int, int]{
		Apply: func(total *int, delta int, _ copycat.Commit) int { *total += delta; return *total },
	}.Subscribe(ctx, cc, copycat.NamedID("visits"))
	check(err)

	for range time.Tick(time.Second) {
		total, err := visits.Propose(ctx, 1) // returns once a majority has the change on disk
		check(err)
		fmt.Println("visit", total, config.NodeName)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
