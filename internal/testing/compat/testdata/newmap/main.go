// Command newmap fills a data directory with two registries of names, and prints their states. The script ../generate
// builds it against a release.
//
//	newmap DIR
//
// One registry is older than its map of owners, and has no snapshot with that map. The process exits without a shutdown.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: newmap DIR")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cc, err := copycat.NewCopyCatContext(ctx, &copycat.Config{
		CopyCatDataDir: os.Args[1], Hostname: "127.0.0.1", DataCenter: "Berlin", Profile: copycat.Local,
	})
	check(err)
	first, err := specimen.FirstRegistry.Subscribe(ctx, cc, copycat.NamedID(specimen.OlderThanMap))
	check(err)
	check(first.ReadBarrier(ctx))
	check(first.Unsubscribe(ctx))

	states := make(map[string]specimen.Registry)
	for _, name := range []string{specimen.OlderThanMap, specimen.CreatedWithMap} {
		registry, err := specimen.SecondRegistry.Subscribe(ctx, cc, copycat.NamedID(name))
		check(err)
		for _, request := range specimen.Requests {
			_, err := registry.Propose(ctx, request)
			check(err)
		}
		check(registry.View(ctx, copycat.Linearizable, func(r specimen.Registry) { states[name] = r }))
	}
	check(json.NewEncoder(os.Stdout).Encode(states))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
