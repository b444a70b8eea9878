package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

const (
	removalPoll = 250 * time.Millisecond
	// removalCallTimeout bounds one request to the node, which asks its peers twice.
	removalCallTimeout = 30 * time.Second
)

// removeNode removes a permanently gone node from all structures.
func removeNode(ctx context.Context, t *task) error {
	which := t.flags.String("node", "", "`name` or ID of the node, as copycat status shows it")
	timeout := t.flags.Duration("timeout", time.Minute, "how long to wait for the membership changes")
	t.destructive()
	if err := t.parseDir("-node NAME|ID [FLAGS] DIR", "Removes a node that is permanently gone, through the node that runs on DIR. Its replicas are replaced\n"+
		"without waiting for ReplaceAfter. It refuses while any node sees that node alive.\n"+
		"Add a replacement first: without one, a structure with three voters keeps only one."); err != nil {
		return err
	}
	if *which == "" {
		return errors.New("which node? -node NAME or ID")
	}
	gone, err := resolveDownNode(ctx, t.dir, *which)
	if err != nil {
		return err
	}
	t.timeout = removalCallTimeout
	if !t.yes {
		plan, err := request(ctx, t, nodestatus.GetRemoval, gone.String())
		if err != nil {
			return err
		}
		effect := cmp.Or(describeRemaining(plan), "Where no other node can take its place, five voters become\nthree, and three become one voter and one learner.\n")
		if err := t.prompt(t.out, fmt.Sprintf("Node %s is down. %s\nTo remove it, type the name or ID of the node: ", gone, effect), gone.String(), *which); err != nil {
			return err
		}
	}
	deadline := time.Now().Add(*timeout)
	for told := !t.yes; ; told = true {
		left, err := request(ctx, t, nodestatus.RemoveNode, gone.String()) // repeating it reaches nodes that were restarting
		if err != nil {
			return err
		}
		if !told {
			_, _ = fmt.Fprint(t.out, describeRemaining(left))
		}
		if err = unfinishedRemoval(left); err == nil {
			_, err = fmt.Fprintf(t.out, "removed node %s\n", gone)
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the removal is recorded, but not complete after %s: %w", *timeout, err)
		}
		select {
		case <-time.After(removalPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// describeRemaining says in whole lines how many voters a removal leaves, or nothing if the nodes have not told.
func describeRemaining(r nodestatus.Removal) string {
	switch r.FewestVoters {
	case 0:
		return ""
	case 1:
		return "Without it, some structures will keep only 1 voter, because no other node can take its place.\n" +
			"One disk alone then acknowledges their writes. Add a node to keep three voters.\n"
	}
	return fmt.Sprintf("Without it, each structure in which it votes will keep at least %d voters.\n", r.FewestVoters)
}

// unfinishedRemoval says what a removal waits for, or returns nil.
func unfinishedRemoval(left nodestatus.Removal) error {
	switch {
	case len(left.Unreached) > 0:
		return fmt.Errorf("not all nodes have recorded it, so run the command again: %q", left.Unreached)
	case left.Leaderless > 0:
		return fmt.Errorf("%d replicas that list the node have no leader; if their quorum is lost, see copycat recover -h, or with two sites copycat promote -h", left.Leaderless)
	case left.Listed > 0:
		return fmt.Errorf("%d replicas still list the node; copycat status on their leaders says why", left.Listed)
	}
	return nil
}
