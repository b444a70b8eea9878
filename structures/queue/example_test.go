package queue_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/queue"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "queue-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	q, err := queue.Open[string](ctx, cc, "thumbnails", queue.WithCapacity(1000))
	check(err)
	_, err = q.Put(ctx, "cat.jpg")
	check(err)

	job, err := q.Take(ctx) // on any node; waits for an item
	check(err)
	fmt.Println(job.Value, "attempt", job.Attempt)
	check(job.Ack(ctx))

	check(q.Close(ctx))
	// Output:
	// cat.jpg attempt 1
}
