package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
)

// One node founds a cluster and advertises a replica. A second node joins it, and finds the replica's holder.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	// The Local profile listens on loopback, and port 0 picks a free port.
	founder, err := gossip.Start(gossip.Config{Node: id.Node{1}, Incarnation: 1, DataCenter: "berlin", Profile: gossip.Local})
	if err != nil {
		log.Fatal(err)
	}
	founder.Found(id.Cluster{1})
	structure := id.Structure{7}
	founder.PublishChanges([]gossip.Replica{{Group: id.Group{Structure: structure}, ID: 1}}, nil)

	host, port := founder.Addr()
	peers := []string{net.JoinHostPort(host, strconv.Itoa(port))}
	joiner, err := gossip.Start(gossip.Config{Node: id.Node{2}, Incarnation: 1, DataCenter: "paris", Profile: gossip.Local, Peers: peers})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := joiner.Join(ctx); err != nil {
		log.Fatal(err)
	}

	// The directory spreads in the background. To miss no change, take the channel before looking.
	for changed := joiner.Changed(); len(joiner.Holders(structure)) == 0; changed = joiner.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			log.Fatal(ctx.Err())
		}
	}
	holder, _ := joiner.Node(joiner.Holders(structure)[0].Node)
	fmt.Println("the replica is in", holder.DataCenter)
	if err := errors.Join(joiner.Close(), founder.Close()); err != nil {
		log.Fatal(err)
	}
	// Output: the replica is in berlin
}
