package copycat_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
)

func ExampleRemoveNode() {
	cc, stop := startExampleNode()
	defer stop()
	dir, err := os.MkdirTemp("", "copycat-example-")
	check(err)
	defer func() { _ = os.RemoveAll(dir) }()
	lost, err := copycat.NewCopyCat(&copycat.Config{
		CopyCatDataDir: dir, NodeName: "storage-2", Profile: copycat.Local, PeersToContact: []string{cc.Status().GossipAddress},
	})
	check(err)
	for len(cc.Status().Nodes) < 2 { // the nodes hear of each other by gossip
		time.Sleep(10 * time.Millisecond)
	}
	lost.Shutdown()
	fmt.Println(removeStorage2(cc))
	// Output: <nil>
}

func removeStorage2(cc copycat.CopyCat) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	err := copycat.RemoveNode(ctx, cc, "storage-2")
	for errors.Is(err, copycat.ErrNodeAlive) && ctx.Err() == nil { // gossip may not have noticed the crash yet
		time.Sleep(time.Second)
		err = copycat.RemoveNode(ctx, cc, "storage-2")
	}
	return err
}
