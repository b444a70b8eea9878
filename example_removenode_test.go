package copycat_test

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/copycat-replication/copycat"
)

func ExampleRemoveNode() {
	var cc copycat.CopyCat // any running node
	ctx := context.Background()

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err := copycat.RemoveNode(ctx, cc, "storage-2")
	if errors.Is(err, copycat.ErrNodeAlive) {
		log.Print("the node runs, or gossip has yet to notice its crash")
	}
}
