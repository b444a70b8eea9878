// Hashiraft runs the program of "bench takeover" on CopyCat, through the adapter hashiraft and with default settings.
// It is apart from the driver of hashicorp/raft, so that CopyCat's code does not count toward that peer's memory.
package main

import (
	"context"
	"os"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/driver"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/peers/hashicorp/counter"
	"github.com/copycat-replication/copycat/hashiraft"
)

func main() { os.Exit(command().Main()) }

func command() *cli.Command {
	return &cli.Command{
		Name:  "hashiraft",
		About: "A node of bench takeover: an FSM for hashicorp/raft, on CopyCat.",
		Open:  func(context.Context, string, *load.Load) (load.System, error) { return nil, counter.ErrNoLoad },
		Join:  join,
	}
}

func join(ctx context.Context, place *remote.Place, l *load.Load) (load.System, error) {
	self := place.Nodes[place.Self]
	candidate := hashiraft.AsCandidate(raft.ServerID(self.Name), raft.ServerAddress(self.Main.Address))
	var group *hashiraft.Group
	node, err := driver.JoinWith(ctx, place, l, func(ctx context.Context, cc copycat.CopyCat, id *copycat.ID) (err error) {
		group, err = hashiraft.Open(ctx, cc, id, &counter.FSM{}, candidate)
		return err
	})
	if err != nil {
		return nil, err
	}
	return counter.Program{System: node, Lead: func(ctx context.Context) (counter.Leader, error) { return group.Lead(ctx) }}, nil
}
