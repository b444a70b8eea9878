package copycat_test

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// A promotion ends the open handles with ErrRebuilt. KeepOpen opens them again, and the node keeps running.
func ExamplePromote() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "copycat-example-")
	check(err)
	defer func() { _ = os.RemoveAll(dir) }()
	oslo, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir + "/oslo", DataCenter: "oslo", Profile: copycat.Local})
	check(err)
	rome, err := copycat.NewCopyCat(&copycat.Config{
		CopyCatDataDir: dir + "/rome", DataCenter: "rome", Profile: copycat.Local, PeersToContact: []string{oslo.Status().GossipAddress},
	})
	check(err)
	defer rome.Shutdown()
	for len(oslo.Status().Nodes) < 2 || len(rome.Status().Nodes) < 2 { // the nodes hear of each other by gossip
		time.Sleep(10 * time.Millisecond)
	}
	check(copycat.SetPrimaryDataCenter(ctx, rome, "oslo"))

	kept, err := copycat.KeepOpen(ctx, rome, func(ctx context.Context, cc copycat.CopyCat) (*kv.Map[int], error) {
		return kv.Open[int](ctx, cc, "orders")
	})
	check(err)
	orders, err := kept.Get(ctx) // before each use
	check(err)
	_, err = orders.Put(ctx, "tea", 2)
	check(err)
	check(copycat.AwaitStandby(ctx, rome, copycat.NamedID("orders")))

	oslo.Shutdown() // the primary site is lost, and an operator decides to take over
	_, err = copycat.Promote(ctx, rome, copycat.PromoteOptions{})
	check(err)

	orders, err = kept.Get(ctx)
	check(err)
	tea, err := orders.Get(ctx, "tea")
	check(err)
	fmt.Println("tea:", tea.Value)
	// Output:
	// tea: 2
}
