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

	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	err := copycat.RemoveNode(ctx, cc, "storage-2")
	for errors.Is(err, copycat.ErrNodeAlive) && ctx.Err() == nil { // gossip may not have noticed the crash yet
		time.Sleep(time.Second)
		err = copycat.RemoveNode(ctx, cc, "storage-2")
	}
	if err != nil {
		log.Print(err)
	}
}
