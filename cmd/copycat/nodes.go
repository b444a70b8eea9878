package main

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/statustext"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// listNodes lists the nodes of a cluster.
func listNodes(ctx context.Context, t *task) error {
	t.flags.BoolVar(&t.json, "json", false, "print JSON")
	if err := t.parseDir("[FLAGS] DIR", "Lists the cluster's nodes with data center, address, replicas, version and state. With several\n"+
		"data centers, it also shows the round trip to each from the node on DIR. It needs no quorum."); err != nil {
		return err
	}
	t.timeout = 30 * time.Second
	c, err := request(ctx, t, nodestatus.GetCluster, struct{}{})
	if err != nil {
		return err
	}
	return display.Show(t.out, t.json, c.Nodes, func(out *display.Printer, nodes []clusterstatus.Node) {
		statustext.PrintClusterNodes(out, nodes)
		statustext.PrintRoundTrips(out, c)
	})
}
