package copycat_test

import (
	"context"
	"fmt"
	"log"
	"sync"

	"github.com/copycat-replication/copycat"
)

// A replicated text. One subscriber keeps a copy, and another only writes.
func ExampleSubscribeToDataStructureWith() {
	cc, stop := startExampleNode()
	defer stop()
	ctx, id := context.Background(), copycat.NamedID("text")

	var mu sync.Mutex // for readers; the provider needs no lock
	var text string
	ch, err := copycat.SubscribeToDataStructureWith(ctx, cc, id, func() ([]byte, error) { return []byte(text), nil })
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for change := range ch.Commits() {
			mu.Lock()
			if change != nil {
				text += string(change)
			} else {
				snapshot, err := ch.Snapshot()
				check(err)
				text = string(snapshot)
			}
			mu.Unlock()
			ch.Applied()
		}
	}()
	show := func() {
		mu.Lock()
		defer mu.Unlock()
		fmt.Println(text)
	}

	if err := ch.Propose(ctx, []byte("hello")); err != nil {
		log.Fatal(err)
	}
	show() // the copy has its own write

	writer, err := copycat.SubscribeToDataStructureWith(ctx, cc, id, nil) // no copy, so no loop
	if err != nil {
		log.Fatal(err)
	}
	if err := writer.Propose(ctx, []byte(", world")); err != nil {
		log.Fatal(err)
	}
	if err := ch.ReadBarrier(ctx); err != nil {
		log.Fatal(err)
	}
	show() // the copy has everybody's writes
	// Output:
	// hello
	// hello, world
}
