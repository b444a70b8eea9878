package copycat_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// A promotion ends the open handles with ErrRebuilt. The program opens them again, and its node keeps running.
func ExamplePromote() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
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

	orders, err := kv.Open[int](ctx, rome, "orders")
	check(err)
	_, err = orders.Put(ctx, "tea", 2)
	check(err)
	check(copycat.AwaitStandby(ctx, rome, copycat.NamedID("orders")))

	oslo.Shutdown() // the primary site is lost, and an operator decides to take over
	_, err = copycat.Promote(ctx, rome, copycat.PromoteOptions{})
	check(err)

	tea, err := orders.Get(ctx, "tea")
	for errors.Is(err, copycat.ErrRebuilt) {
		fmt.Println("opening the map again")
		if orders, err = kv.Open[int](ctx, rome, "orders"); err == nil {
			tea, err = orders.Get(ctx, "tea")
		}
	}
	check(err)
	fmt.Println("tea:", tea.Value)
	// Output:
	// opening the map again
	// tea: 2
}
