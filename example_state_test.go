package copycat_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/copycat-replication/copycat"
)

// A replicated counter.
func ExampleTypedMachine() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()

	counter, err := copycat.TypedMachine[int, int, int]{
		Apply: func(total *int, delta int, _ copycat.Commit) int {
			*total += delta
			return *total
		},
	}.Subscribe(ctx, cc, copycat.NamedID("visits"))
	if err != nil {
		log.Fatal(err)
	}
	total, err := counter.Propose(ctx, 3) // returns what Apply returned
	check(err)
	fmt.Println("after adding:", total)

	err = counter.View(ctx, copycat.Linearizable, func(total int) { fmt.Println("read:", total) })
	check(err)
	// Output:
	// after adding: 3
	// read: 3
}

// A request fails instead of waiting while its node is cut off, so that the client can try another node.
func ExampleRequireQuorum() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	counter, err := copycat.TypedMachine[int, int, int]{
		Apply: func(total *int, delta int, _ copycat.Commit) int { *total += delta; return *total },
	}.Subscribe(ctx, cc, copycat.NamedID("visits"))
	if err != nil {
		log.Fatal(err)
	}

	switch total, err := counter.Propose(copycat.RequireQuorum(ctx), 1); {
	case errors.Is(err, copycat.ErrOutcomeUnknown):
		fmt.Println("it may have counted: read before you retry")
	case errors.Is(err, copycat.ErrNoQuorum):
		fmt.Println("nothing changed: try another node")
	case err != nil:
		log.Fatal(err)
	default:
		fmt.Println("total:", total)
	}
	// Output: total: 1
}

// A client carries a position from the node that took its write to the node that serves its read.
func ExampleAtLeast() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	motto := copycat.TypedMachine[string, string, string]{
		Apply: func(text *string, next string, _ copycat.Commit) string { *text = next; return next },
	}
	writer, writerErr := motto.Subscribe(ctx, cc, copycat.NamedID("motto"))
	reader, readerErr := motto.Subscribe(ctx, cc, copycat.NamedID("motto"))
	if err := errors.Join(writerErr, readerErr); err != nil {
		log.Fatal(err)
	}

	_, err := writer.Propose(ctx, "nine lives")
	check(err)
	token, err := writer.Position().MarshalText() // send it to the client, for example in a cookie
	check(err)

	var written copycat.Position // on the node that serves the client's next request
	check(written.UnmarshalText(token))
	check(reader.View(ctx, copycat.AtLeast(written), func(text string) { fmt.Println(text) }))
	// Output: nine lives
}

// A state machine tells local listeners when its stock runs low.
func ExampleFeed() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()

	low := copycat.NewFeed[int](1024)
	stock, err := copycat.TypedMachine[int, int, int]{
		Apply: func(left *int, delta int, c copycat.Commit) int {
			if *left += delta; *left < 5 {
				low.Publish(c, *left)
			}
			return *left
		},
	}.Subscribe(ctx, cc, copycat.NamedID("stock"), copycat.WithFeed(low))
	check(err)
	listener, err := low.Listen(ctx)
	check(err)
	check(errors.Join(stock.Send(ctx, 10), stock.Send(ctx, -7), stock.Unsubscribe(ctx)))

	for {
		event, err := listener.Next(ctx)
		if _, gap := errors.AsType[*copycat.GapError](err); gap {
			fmt.Println("events were missed: read the state again")
			continue
		}
		if err != nil {
			break // the subscription or ctx has ended
		}
		fmt.Println("left:", event.Value)
	}
	// Output: left: 3
}
