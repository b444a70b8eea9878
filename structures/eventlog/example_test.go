package eventlog_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "eventlog-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	l, err := eventlog.Open[string](ctx, cc, "orders", eventlog.WithRetention(eventlog.Retention{MaxAge: time.Hour}))
	check(err)
	_, err = l.Append(ctx, "placed", "paid")
	check(err)

	for event, err := range l.Read(ctx, eventlog.Oldest) { // Follow would wait for more
		check(err)
		fmt.Println(event.Offset, event.Value)
	}

	check(l.Close(ctx))
	// Output:
	// 1 placed
	// 2 paid
}

// Every process runs this. The election lets one of them consume at a time, and another one continues when it stops.
func ExampleLog_Consume() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	dir, err := os.MkdirTemp("", "eventlog-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	l, err := eventlog.Open[string](ctx, cc, "orders", eventlog.WithRetention(eventlog.Retention{MaxAge: time.Hour}))
	check(err)
	_, err = l.Append(ctx, "placed", "paid")
	check(err)

	for event, err := range l.Read(ctx, eventlog.Oldest) { // Follow would wait for more
		check(err)
		fmt.Println(event.Offset, event.Value)
	}

	bill := func(_ context.Context, e eventlog.Event[string]) error {
		if fmt.Println("billing", e.Value); e.Value == "paid" {
			stop() // a service would stop on a signal
		}
		return nil
	}

	billing, err := election.Open[string](ctx, cc, "orders/billing")
	check(err)
	err = billing.Run(ctx, "berlin", func(ctx context.Context, _ *election.Leadership[string]) error {
		return l.Consume(ctx, "billing", bill) // calls bill(ctx, event) until the term or ctx ends
	})
	if !errors.Is(err, context.Canceled) {
		check(err)
	}

	next, err := l.Offset(context.Background(), "billing")
	check(err)
	fmt.Println("billing continues at", next)

	ctx = context.Background()
	brief, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err = l.Append(brief, "shipped")
	if full, ok := errors.AsType[*eventlog.FullError](err); ok {
		fmt.Println("nothing was appended: waiting for", full.Consumer)
	}
	check(err)
	// Output:
	// 1 placed
	// 2 paid
	// billing placed
	// billing paid
	// billing continues at 3
}
