// Command ticks counts each node's ticks in a replicated map. docs/guide/getting-started.md shows and runs it.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
)

func main() {
	config := copycat.DefaultConfig()
	config.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	check(config.ParseFlags(flag.CommandLine, os.Args[1:]))
	if flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q", flag.Arg(0))
	}
	cc, err := copycat.NewCopyCat(config)
	check(err)
	defer cc.Shutdown()

	var mu sync.Mutex
	ticks := map[string]int{} // this node's copy
	provider := func() ([]byte, error) { return json.Marshal(ticks) }
	ctx := context.Background()
	ch, err := copycat.SubscribeToDataStructureWith(ctx, cc, copycat.NamedID("ticks"), provider)
	check(err)

	go func() {
		for change := range ch.Commits() {
			mu.Lock()
			if change != nil {
				ticks[string(change)]++
			} else {
				snapshot, err := ch.Snapshot()
				check(err)
				clear(ticks)
				check(json.Unmarshal(snapshot, &ticks))
			}
			mu.Unlock()
			ch.Applied()
		}
	}()
	go func() {
		for err := range ch.Errors() {
			log.Print(err)
		}
	}()

	for range time.Tick(time.Second) {
		check(ch.Propose(ctx, []byte(config.NodeName)))
		mu.Lock()
		fmt.Println(config.NodeName, "sees", ticks)
		mu.Unlock()
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
