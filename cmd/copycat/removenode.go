package main

import (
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
		"without waiting for ReplaceAfter. It refuses while any node sees that node alive."); err != nil {
		return err
	}
	if *which == "" {
		return errors.New("which node? -node NAME or ID")
	}
	gone, err := resolveNode(ctx, t.dir, *which)
	if err != nil {
		return err
	}
	t.timeout = removalCallTimeout
	if !t.yes {
		if _, err := request(ctx, t, nodestatus.GetRemoval, gone.String()); err != nil {
			return err
		}
		if err := t.prompt(t.out, fmt.Sprintf("Node %s is down. Where no other node can take its place, five voters become\n"+
			"three, and three become one voter and one learner.\n\nTo remove it, type the name or ID of the node: ", gone), gone.String(), *which); err != nil {
			return err
		}
	}
	deadline := time.Now().Add(*timeout)
	for {
		left, err := request(ctx, t, nodestatus.RemoveNode, gone.String()) // repeating it reaches nodes that were restarting
		if err != nil {
			return err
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
