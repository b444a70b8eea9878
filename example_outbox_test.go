package copycat_test

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
)

// Structures share no transaction. So an event is stored together with its change, and moves to the event log later.
func Example_outbox() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	orders, err := kv.Open[string](ctx, cc, "orders")
	check(err)
	events, err := eventlog.Open[string](ctx, cc, "events")
	check(err)

	_, err = orders.Batch().Put("order/7", "paid").Put("outbox/7/paid", "order 7 was paid").Commit(ctx)
	check(err)

	for pending, err := range orders.Range(ctx, kv.Prefix("outbox/")) { // repeat this loop, also after a restart
		check(err)
		_, err = events.Append(ctx, pending.Value)
		check(err)
		_, err = orders.Delete(ctx, pending.Key)
		check(err)
	}

	for event, err := range events.Read(ctx, eventlog.Oldest) {
		check(err)
		fmt.Println(event.Value)
	}
	// Output: order 7 was paid
}
