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
	if err := t.parseDir("[FLAGS] DIR", "Lists the cluster's nodes with data center, address, replicas, version and state. It needs no quorum."); err != nil {
		return err
	}
	t.timeout = 30 * time.Second
	c, err := request(ctx, t, nodestatus.GetCluster, struct{}{})
	if err != nil {
		return err
	}
	return display.Show(t.out, t.json, c.Nodes, statustext.PrintClusterNodes)
}
