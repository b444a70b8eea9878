package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/removal"
)

// removalCallTimeout bounds one request to the node, which asks its peers twice.
const removalCallTimeout = 30 * time.Second

// removeNode removes a permanently gone node from all structures.
func removeNode(ctx context.Context, t *task) error {
	which := t.flags.String("node", "", "`name` or ID of the node, as copycat status shows it")
	former := t.flags.Bool("former", false, "mean the node that had the name before a new disk, and succeed if it is gone already")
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
	meant := removal.Confirmed
	if *former {
		meant = removal.Former
	}
	target, err := resolveRemoval(ctx, t.dir, *which, meant)
	if err != nil {
		return err
	}
	t.timeout = removalCallTimeout
	if err := confirmRemoval(ctx, t, target, *which); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeoutCause(ctx, *timeout, fmt.Errorf("gave up after %s", *timeout))
	defer cancel()
	told := !t.yes
	err = removal.Await(waiting, func() (nodestatus.Removal, error) {
		left, err := request(ctx, t, nodestatus.RemoveNode, target.Node.String())
		if err == nil && !told {
			_, _ = fmt.Fprint(t.out, describeRemaining(left))
			told = true
		}
		return left, err
	})
	switch {
	case err != nil:
	case target.IsFormer:
		_, err = fmt.Fprintf(t.out, "nothing is left to remove of node %s, the former %q\n", target.Node, *which)
	default:
		_, err = fmt.Fprintf(t.out, "removed node %s\n", target.Node)
	}
	return err
}

// resolveRemoval returns the node that remove-node means by a name or an ID.
func resolveRemoval(ctx context.Context, dir, text string, meant removal.Meaning) (nodestatus.RemovalTarget, error) {
	if node, err := id.ParseNode(strings.TrimSpace(text)); err == nil {
		return nodestatus.RemovalTarget{Node: node}, nil
	}
	step, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	target, err := nodestatus.ResolveRemoval.Call(step, dir, text)
	if err == nil && target.Refusal != "" {
		err = target.Refusal
	}
	return target, meant.Check(text, target, err)
}

// confirmRemoval says what the removal will do, and has the user type the node's name or ID.
func confirmRemoval(ctx context.Context, t *task, target nodestatus.RemovalTarget, typed string) error {
	if t.yes {
		return nil
	}
	gone := target.Node.String()
	plan, err := request(ctx, t, nodestatus.GetRemoval, gone)
	if err != nil || target.IsFormer && plan.Listed == 0 {
		return err
	}
	effect := cmp.Or(describeRemaining(plan), "Where no other node can take its place, five voters become\nthree, and three become one voter and one learner.\n")
	if !target.Replaces.IsZero() {
		effect += fmt.Sprintf("It is the replacement of node %s, which had the same name.\n", target.Replaces)
	}
	return t.prompt(t.out, fmt.Sprintf("Node %s is down. %s\nTo remove it, type the name or ID of the node: ", gone, effect), gone, typed)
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
