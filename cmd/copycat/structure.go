package main

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// changed is the result of a command about a whole structure.
type changed struct {
	ID     string `json:"id"`
	Name   string `json:"name,omitempty"`
	Done   string `json:"done"`
	Leader string `json:"leader,omitempty"`

	VoterDataCenters []string `json:"voter_data_centers,omitempty"`
}

func (t *task) changed(done string) changed {
	return changed{ID: t.structure.ID.String(), Name: t.structure.Name, Done: done}
}

// locate finds the structure, its read delay and a subscriber, whose kind it returns. Later steps allow for the delay.
func (t *task) locate(ctx context.Context) (c *inquiry.Client, kind string, err error) {
	c = &inquiry.Client{Dir: t.dir, Ring: t.keyring, Timeout: t.timeout}
	if c.At, err = request(ctx, t, nodestatus.Locate, t.structure.ID); err == nil {
		kind, err = c.Find(ctx)
	}
	t.timeout = c.StepTimeout()
	return c, kind, err
}

func dropStructure(ctx context.Context, t *task) error {
	t.destructive()
	if _, err := t.parse(ctx, "STRUCTURE", "Deletes a structure with all its data, and a sharded store with its shards."); err != nil {
		return err
	}
	if _, _, err := t.locate(ctx); err != nil {
		return err
	}
	shown := display.Name(t.name)
	if err := t.confirm(ctx, "This deletes "+shown+" and all its data on every node. Only a backup can bring it back.", shown); err != nil {
		return err
	}
	if _, err := request(ctx, t, nodestatus.Drop, nodestatus.DropRequest{Structure: t.structure.ID, Name: t.structure.Name}); err != nil {
		return err
	}
	return emit(t, t.changed("deleted"), "deleted "+shown)
}

func moveLeader(ctx context.Context, t *task) error {
	operands, err := t.parse(ctx, "STRUCTURE NODE", "Transfers the leadership of a structure, a shard or the catalog to the voter on NODE.\n"+
		"Balancing and traffic may move it again; copycat alter -prefer keeps it in a data center.")
	if err != nil {
		return err
	}
	to, err := resolveNode(ctx, t.dir, operands[0])
	if err != nil {
		return err
	}
	if _, err := request(ctx, t, nodestatus.MoveLeader, nodestatus.LeaderMove{Structure: t.structure.ID, To: to}); err != nil {
		return err
	}
	result := t.changed("moved")
	result.Leader = to.String()
	return emit(t, result, fmt.Sprintf("node %s leads %s", display.Name(operands[0]), nameOrID(result.ID, result.Name)))
}
