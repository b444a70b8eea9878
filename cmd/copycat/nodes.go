package main

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/statustext"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// listNodes lists the nodes of a cluster.
func listNodes(ctx context.Context, t *task) error {
	t.flags.BoolVar(&t.json, "json", false, "print JSON")
	if err := t.parseDir("[FLAGS] DIR", "Lists the cluster's nodes with data center, address, replicas, version and state. With several\n"+
		"data centers, it also prints the round trip to each from the node on DIR, to stderr. It needs no quorum."); err != nil {
		return err
	}
	t.timeout = 30 * time.Second
	c, err := request(ctx, t, nodestatus.GetCluster, struct{}{})
	if err != nil {
		return err
	}
	if err := display.Show(t.out, t.json, c.Nodes, statustext.PrintClusterNodes); err != nil || t.json {
		return err
	}
	// Scripts take each line of stdout after the heading for a node.
	return display.Show(t.flags.Output(), false, c, statustext.PrintRoundTrips)
}
