package queue_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/queue"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// start starts a one-node cluster.
func start() (cc copycat.CopyCat, stop func()) {
	dir, err := os.MkdirTemp("", "queue-example")
	check(err)
	cc, err = copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	return cc, func() {
		cc.Shutdown()
		check(os.RemoveAll(dir))
	}
}

func Example() {
	ctx, cancel := context.WithCancel(context.Background()) // a program would use signal.NotifyContext
	defer cancel()
	cc, stop := start()
	defer stop()

	q, err := queue.Open[string](ctx, cc, "thumbnails", queue.WithCapacity(1000))
	check(err)
	_, err = q.Put(ctx, "cat.jpg")
	check(err)

	job, err := q.Take(copycat.RequireQuorum(ctx)) // on any node; waits for an item
	check(err)
	fmt.Println(job.Value, "attempt", job.Attempt)
	check(job.Ack(ctx))

	mail, err := queue.Open[string](ctx, cc, "mail", queue.WithDeduplicationWindow(time.Hour))
	check(err)
	first, err := mail.PutOnce(ctx, "order-17", "confirmation")
	check(err)
	again, err := mail.PutOnce(ctx, "order-17", "confirmation")
	check(err)
	fmt.Println(again == first)

	resize := func(_ context.Context, image string) error {
		fmt.Println("resizing", image)
		cancel()
		return nil
	}
	_, err = q.Put(ctx, "dog.jpg")
	check(err)
	err = q.Consume(ctx, 4, func(ctx context.Context, job *queue.Delivery[string]) error {
		return resize(ctx, job.Value) // your own function
	})
	if !errors.Is(err, context.Canceled) {
		check(err)
	}
	check(q.Close(context.Background()))
	// Output:
	// cat.jpg attempt 1
	// true
	// resizing dog.jpg
}

func ExampleQueue_PutAfter() {
	ctx := context.Background()
	cc, stop := start()
	defer stop()

	q, err := queue.Open[string](ctx, cc, "reminders")
	check(err)
	_, err = q.PutAfter(ctx, "call back", 50*time.Millisecond)
	check(err)

	job, err := q.Take(ctx) // waits for the delay
	check(err)
	fmt.Println(job.Value)
	check(job.Ack(ctx))
	// Output:
	// call back
}

func ExampleDelivery_Extend() {
	ctx := context.Background()
	cc, stop := start()
	defer stop()

	q, err := queue.Open[[]string](ctx, cc, "videos", queue.WithDeliveryTimeout(time.Minute))
	check(err)
	_, err = q.Put(ctx, []string{"decode", "encode"})
	check(err)

	job, err := q.Take(ctx)
	check(err)
	for _, step := range job.Value {
		check(job.Extend(ctx, time.Minute)) // fails if the job has timed out
		fmt.Println(step)
	}
	check(job.Ack(ctx))
	// Output:
	// decode
	// encode
}

func ExampleQueue_DeadLetters() {
	ctx := context.Background()
	cc, stop := start()
	defer stop()

	q, err := queue.Open[string](ctx, cc, "mail", queue.WithRetry(queue.Retry{MaxAttempts: 2}))
	check(err)
	_, err = q.Put(ctx, "welcome")
	check(err)
	for range 2 {
		job, err := q.Take(ctx)
		check(err)
		check(job.Nack(ctx))
	}

	var ids []uint64
	for letter, err := range q.DeadLetters(ctx) {
		check(err)
		fmt.Println(letter.Value, "failed", letter.Attempts, "times")
		ids = append(ids, letter.ID)
	}
	check(q.Requeue(ctx, ids...))

	job, err := q.Take(ctx)
	check(err)
	fmt.Println(job.Value, "attempt", job.Attempt)
	check(job.Ack(ctx))
	// Output:
	// welcome failed 2 times
	// welcome attempt 1
}

func ExampleQueue_Consume() {
	ctx, cancel := context.WithCancel(context.Background()) // a program would use signal.NotifyContext
	defer cancel()
	cc, stop := start()
	defer stop()

	q, err := queue.Open[string](ctx, cc, "thumbnails")
	check(err)
	_, err = q.Put(ctx, "cat.jpg")
	check(err)
	resize := func(_ context.Context, image string) error {
		fmt.Println("resizing", image)
		cancel()
		return nil
	}

	err = q.Consume(ctx, 4, func(ctx context.Context, job *queue.Delivery[string]) error {
		return resize(ctx, job.Value)
	})
	fmt.Println(errors.Is(err, context.Canceled))
	// Output:
	// resizing cat.jpg
	// true
}

func ExampleQueue_PutOnce() {
	ctx := context.Background()
	cc, stop := start()
	defer stop()

	q, err := queue.Open[string](ctx, cc, "mail", queue.WithDeduplicationWindow(time.Hour))
	check(err)
	first, err := q.PutOnce(ctx, "order-17", "confirmation")
	check(err)
	again, err := q.PutOnce(ctx, "order-17", "confirmation")
	check(err)
	fmt.Println(again == first)
	// Output:
	// true
}
