package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// forgetTimeout is for each request to the node, which waits for half of it at most. The operator has all the time in between.
const forgetTimeout = time.Minute

// forget has a structure deleted of which no replica is left.
func forget(ctx context.Context, t *task) error {
	which := t.flags.String("structure", "", "`name` or ID of the structure")
	t.destructive()
	if err := t.parseDir("-structure NAME|ID [FLAGS] DIR", "Deletes a structure of which no replica is left, so that its ID can be used again. It asks the node that\n"+
		"runs on DIR, and refuses while another node has a replica. All that the structure held is lost: if the\n"+
		"directory of any of its nodes can still be found, use copycat recover."); err != nil {
		return err
	}
	if *which == "" {
		return errors.New("which structure? -structure NAME or ID")
	}
	found, err := resolveStructure(ctx, t.dir, *which, 0)
	if err != nil {
		return err
	}
	s := found.ID
	if s == catalog.ID {
		return errors.New("the catalog cannot be forgotten; recover it with copycat recover -structure catalog")
	}
	t.timeout = forgetTimeout
	held, err := request(ctx, t, nodestatus.GetHoldings, s)
	if err != nil {
		return err
	}
	rec := held.Record
	life := id.Incarnation{Birth: rec.Birth, Recovery: rec.Recovery}
	switch {
	case rec.Birth == 0:
		return fmt.Errorf("the catalog knows of no structure %s", s)
	case rec.Deleted != 0:
		_, _ = fmt.Fprintf(t.out, "%s@%s was deleted already\n", s, life)
		return nil
	}
	_, _ = fmt.Fprintf(t.out, "%s@%s%s\n", s, life, display.Named(found.Name))
	for _, n := range held.Nodes {
		switch {
		case n.Life != "":
			return fmt.Errorf("node %s has a replica of %s: recover it from there, if its quorum is lost, or delete it", n.NodeID, n.Life)
		case n.Runs:
			return fmt.Errorf("node %s runs, and may have a replica, but does not answer (%s): repair the connection, "+
				"or stop that node and remove it with copycat remove-node", n.NodeID, n.Error)
		case n.Error != "":
			_, _ = fmt.Fprintf(t.out, "  %s  does not answer: %s\n", n.NodeID, n.Error)
		default:
			_, _ = fmt.Fprintf(t.out, "  %s  answers, and has no replica in use\n", n.NodeID)
		}
	}
	_, _ = fmt.Fprintln(t.out, "  Lost: ALL that was ever committed to it. If a directory of one of these nodes can still be found, or one of")
	_, _ = fmt.Fprintln(t.out, "  them has a quarantined replica, see copycat recover first: a replica that turns up later is removed by its node.")
	if err := t.prompt(t.out, "\nTo delete it, type the name or ID of the structure: ", s.String(), found.Name); err != nil {
		return err
	}
	if _, err := request(ctx, t, nodestatus.Forget, nodestatus.Lost{Structure: s, Birth: rec.Birth}); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(t.out, "deleted %s@%s: the ID is free for CreateDataStructure\n", s, life)
	return nil
}
