package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// purgeTimeout bounds a request to a running node, which reads the logs of all its unused replicas.
const purgeTimeout = 10 * time.Minute

// purge removes replicas that a node keeps and does not use any more.
func purge(ctx context.Context, t *task) error {
	which := t.flags.String("structure", "", "`name` or ID of the structure, \"catalog\", \"unknown\" (nothing tells which), or \"all\"")
	reason := t.flags.String("reason", "", "why, for the record")
	t.destructive()
	used := t.flags.Bool("used", false, "also the replica of this one structure that the node uses: see docs/operations/recovery.md")
	force := t.flags.Bool("force", false, "also a quarantined replica whose structure has no other replica in DIR")
	if err := t.parseDir("-structure NAME|ID|catalog|unknown|all [FLAGS] DIR", "Removes replicas that the node on DIR keeps for you, and does not use: quarantined ones, whose log is corrupt\n"+
		"or contradicts their group, and superseded ones, whose structure was recovered from another replica.\n"+
		"The node may run, except with -used. It shows them, and asks before it removes them."); err != nil {
		return err
	}
	t.timeout = purgeTimeout
	running := !*used && (nodestatus.IsAddress(t.dir) || errors.Is(operator.CheckStopped(t.dir), vfs.ErrLocked))
	name, err := purgeTarget(ctx, t.dir, *which, running)
	if err != nil {
		return err
	}
	kept, err := listLeftovers(ctx, t, name, running, *used)
	if err != nil {
		return err
	}
	chosen, err := chooseLeftovers(kept.Leftovers, name, t.dir, *force, t.out)
	if err != nil {
		return err
	}
	if len(chosen) == 0 {
		_, _ = fmt.Fprintln(t.out, "nothing to remove")
		return nil
	}
	if !running {
		if err := operator.CheckStopped(t.dir); err != nil {
			return err
		}
	}
	if err := t.prompt(t.out, fmt.Sprintf("\nThis cannot be undone. To remove these %d replicas, type the ID of the node (%s): ", len(chosen), kept.NodeID), kept.NodeID); err != nil {
		return err
	}
	if err := stillWanted(ctx); err != nil {
		return err
	}
	removed := func(r operator.PurgeRecord) {
		g := r.What.Group
		_, _ = fmt.Fprintf(t.out, "removed %s@%s, replica %d, log number %d\n", leftoverName(g), g.Incarnation, g.Replica, g.Local)
	}
	if running {
		err = purgeRunning(ctx, t, operator.PurgeRequest{NodeID: kept.NodeID, Reason: *reason}, chosen, removed)
	} else {
		err = operator.Purge(t.dir, chosen, *reason, time.Now(), removed)
	}
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(t.out, "recorded in %s\n", operator.PurgeFile)
	return nil
}

func purgeRunning(ctx context.Context, t *task, req operator.PurgeRequest, chosen []operator.Leftover, removed func(operator.PurgeRecord)) error {
	for _, l := range chosen {
		req.Locals = append(req.Locals, l.Group.Local)
	}
	records, err := request(ctx, t, operator.PurgeLeftovers, req)
	for _, r := range records {
		removed(r)
	}
	return err
}

// resolveStored reads a name or an ID with the help of a data directory.
func resolveStored(dir, text string) (id.Structure, error) {
	if s, err := id.ParseStructure(text); err == nil {
		return s, nil
	}
	r, err := operator.Inspect(dir, false)
	if err != nil {
		return id.Structure{}, err
	}
	s, err := names.Resolve(text, operator.Labels([]operator.Report{r}))
	return s.ID, err
}

// purgeTarget reads -structure. It returns an ID, or one of the words that the flag takes.
func purgeTarget(ctx context.Context, dir, which string, running bool) (string, error) {
	switch {
	case which == "":
		return "", errors.New("which structure? -structure ID, -structure catalog, -structure unknown, or -structure all")
	case which == "all", which == "catalog", which == display.UnknownName:
		return which, nil
	case running:
		s, err := resolveStructure(ctx, dir, which, 0)
		return s.ID.String(), err
	}
	s, err := resolveStored(dir, which)
	return s.String(), err
}

// listLeftovers asks the running node, or reads its directory. used adds the structure's active replica.
func listLeftovers(ctx context.Context, t *task, which string, running, used bool) (operator.Kept, error) {
	if running {
		return request(ctx, t, operator.GetLeftovers, struct{}{})
	}
	if !used {
		which = ""
	} else if which == "all" || which == "catalog" || which == display.UnknownName {
		return operator.Kept{}, errors.New("-used is about one structure: -structure ID")
	}
	all, report, err := operator.Leftovers(t.dir, which)
	if err != nil {
		return operator.Kept{}, err
	}
	return operator.Kept{NodeID: report.Identity.NodeID, Leftovers: all}, nil
}

// chooseLeftovers picks what to remove, and shows it.
func chooseLeftovers(all []operator.Leftover, which, dir string, force bool, out io.Writer) (chosen []operator.Leftover, _ error) {
	found := false
	for _, l := range all {
		if which != "all" && which != leftoverName(l.Group) {
			continue
		}
		found = true
		_ = display.Show(out, false, l, printLeftover) // run reports a failed write
		if err := l.Check(); err != nil && !force {
			fmt.Fprintf(out, "  left alone: %v\n", err)
			continue
		}
		chosen = append(chosen, l)
	}
	if !found && which != "all" {
		return nil, fmt.Errorf("%s holds no replica of %s that is superseded or quarantined", dir, which)
	}
	return chosen, nil
}

func printLeftover(out *display.Printer, l operator.Leftover) {
	g := l.Group
	printGroupHeading(out, leftoverName(g), g)
	if g.Quarantined != "" {
		out.Line("  QUARANTINED: %s", g.Quarantined)
	}
	if l.Used {
		out.Line("  IN USE: its group has %d members, and counts on it. What only this replica holds is lost by this.", len(g.Members))
	}
	if g.Last > 0 {
		out.Line("  index %d to %d (term %d), commit stored %d, changes %d", g.First, g.Last, g.LastTerm, g.Commit, g.Changes)
	}
	if len(g.Snapshots) > 0 {
		out.Line("  %d snapshots, %d bytes", len(g.Snapshots), l.Bytes)
	}
	for _, o := range l.Others {
		out.Line("  in use beside it: %s", o)
	}
	if len(l.Others) == 0 {
		out.Line("  no other replica of it is in this directory")
	}
}

func leftoverName(g operator.Group) string {
	return cmp.Or(display.GroupName(g.Structure), display.UnknownName)
}
