package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/raftgroup"
)

// stillWanted is the last thing before a directory is changed: after Ctrl-C no question has been
// answered either.
func stillWanted(ctx context.Context) error {
	if ctx.Err() != nil {
		return fmt.Errorf("nothing was changed: %w", context.Cause(ctx))
	}
	return nil
}

const recoverText = `Brings back structures that have permanently lost a majority of their voters. Each continues from its replica in DIR.

FIRST try to start the lost nodes with their directories. Then nothing is lost, and this is not needed.
WHAT ONLY OTHER NODES HAVE IS LOST by this. Lost nodes that are back with empty disks can keep running. If a node
with replicas runs, name it with -ask: structures that still have a quorum are then left alone.

Stop the nodes that have a replica of the structure. Give the directories of all that are left, or copies of
them: DIR is changed, and each OTHERDIR is only compared. Never start a node on a copy while the original is in use.
It shows what it found, and asks before it changes anything.`

// rebuild rebuilds groups from one replica, when their quorum is lost for good.
func rebuild(ctx context.Context, t *task) error {
	which := t.flags.String("structure", "", "`name` or ID of the structure, \"catalog\", or \"all\": the catalog and each structure that has lost its majority, and has its best replica in DIR")
	reason := t.flags.String("reason", "", "`why`, for the record")
	t.destructive()
	force := t.flags.Bool("force", false, "even if another directory has more, there is a majority after all, the structure has moved, or was recovered elsewhere")
	deleted := t.flags.Bool("deleted", false, "even if the catalog says that the structure was deleted")
	superseded := t.flags.Bool("superseded", false, "also from a replica that is not used any more, since its structure was recovered from another one, or it was quarantined")
	beyond := t.flags.String("beyond", "", "the `incarnation` of an earlier recovery that no DIR records, as status and recoveries.jsonl show it, such as 1.1-c448")
	running := t.flags.String("ask", "", "data `directory` of a node of the cluster that runs: it is asked who has replicas, and what was deleted. \"none\": ask no node, although some answer")
	keyFile := t.flags.String("cluster-key-file", "", "`file` with the cluster key, to identify running nodes; default: $COPYCAT_CLUSTER_KEY_FILE or $COPYCAT_CLUSTER_KEY")
	explain(t.flags, "-structure NAME|ID|catalog|all [FLAGS] DIR [OTHERDIR ...]", recoverText)
	dirs, err := parseOperands(t.flags, t.args, func() []string { return slices.Repeat([]string{"DIR"}, max(t.flags.NArg(), 1)) })
	if err != nil {
		return err
	}
	q := question{which: *which, dirs: dirs, running: *running, superseded: *superseded, over: operator.Overrule{Lesser: *force, Deleted: *deleted}}
	if *beyond != "" {
		if q.beyond, err = id.ParseIncarnation(*beyond); err != nil {
			return err
		}
	}
	if q.key, err = probeKey(*keyFile); err != nil {
		return err
	}
	plan, err := q.choose(ctx, t.out)
	if err != nil {
		return err
	}
	cases := plan.chosen
	if len(cases) > 0 {
		if err := q.checkRunning(ctx, plan); err != nil {
			return err
		}
	}
	if _, err := io.WriteString(t.out, plan.summary()); err != nil || len(cases) == 0 {
		return err
	}
	printLoss(t.out, cases, plan.witness != nil || slices.ContainsFunc(plan.peers, func(p operator.Peer) bool { return p.State == operator.PeerEmpty }))
	if !t.yes {
		question, words := "it, type the name or ID of the structure", []string{cases[0].Structure, cases[0].Survivors[0].Group.Name}
		switch node := cases[0].Survivors[0].NodeID; {
		case *which == "all":
			question, words = fmt.Sprintf("these %d structures, type the ID of the node (%s)", len(cases), node), []string{node}
		case cases[0].Catalog:
			question, words = "it, type the word catalog", []string{"catalog"}
		}
		if err := t.prompt(t.out, "\nTo recover "+question+": ", words...); err != nil {
			return err
		}
		if err := q.checkRunning(ctx, plan); err != nil { // a lost node may have returned during the prompt
			return err
		}
	}
	if err := stillWanted(ctx); err != nil {
		return err
	}
	rebuilt := false
	err = operator.Rebuild(dirs[0], cases, *reason, time.Now(), func(r operator.Record) {
		rebuilt = true
		_, _ = fmt.Fprintf(t.out, "recovered %s: %s is now %s\n", display.GroupName(r.Group), r.From, r.To)
	})
	if err != nil && !(rebuilt && errors.Is(err, operator.ErrRefused)) { // beside one that was refused, the others are done
		return err
	}
	plan.printNextSteps(t.out)
	return err
}

// printElsewhere says which of the other directories have more structures. It names no command to paste: those may be copies.
func printElsewhere(out io.Writer, reports []operator.Report) {
	for _, e := range operator.NotIn(reports) {
		fmt.Fprintf(out, "%s has replicas of %d structures that %s has none of. Unless you have, recover there too before you start nodes: first the\n"+
			"  directory that its node starts on, not a copy of it; then all others as they are now, copied anew.\n", e.Dir, e.Groups, reports[0].Dir)
	}
}

// askNone says that no node is to be asked, although some answer.
const askNone = "none"

// question is what is to be rebuilt, and what is said to it.
type question struct {
	which      string
	dirs       []string
	superseded bool
	beyond     id.Incarnation
	running    string // the directory of a node to ask, askNone, or empty
	key        []byte // of the cluster
	over       operator.Overrule
}

// choose picks what to rebuild, and shows what the survivors have of it.
func (q *question) choose(ctx context.Context, out io.Writer) (*recoveryPlan, error) {
	which := q.which
	if which == "" {
		return nil, errors.New("which structure? -structure ID, -structure catalog, or -structure all")
	}
	if q.beyond.Birth != 0 && which == "all" {
		return nil, errors.New("-beyond is about one structure: -structure ID")
	}
	all, reports, err := operator.Cases(q.dirs, q.superseded)
	if err != nil {
		return nil, err
	}
	for _, r := range reports { // replicas may be missing there that nothing else tells of
		for _, d := range r.Damage {
			_, _ = fmt.Fprintf(out, "CORRUPTION in %s: %s\n", r.Dir, d)
		}
	}
	if which != "all" && which != "catalog" {
		s, err := names.Resolve(which, operator.Labels(reports))
		if err != nil {
			return nil, err
		}
		which = s.ID.String()
	}
	all = slices.DeleteFunc(all, func(c operator.Case) bool {
		return which != "all" && which != c.Structure && !(which == "catalog" && c.Catalog)
	})
	p := &recoveryPlan{reports: reports}
	if which == "all" {
		orphans, listed := operator.Orphans(reports, q.superseded)
		p.orphans, p.unlisted = orphans, !listed
	}
	if q.running != "" && q.running != askNone {
		if p.witness, err = operator.NewWitness(ctx, q.running, reports, which == "catalog" || which == catalog.ID.String()); err == nil {
			err = p.witness.Inform(ctx, all, p.orphans)
		}
		if err != nil {
			return nil, fmt.Errorf("-ask: %w", err)
		}
	}
	var refused error // the first: one structure may have several replicas here, of which one is to be used
	for _, c := range all {
		c.LearnLife(q.beyond)
		_ = display.Show(out, false, c, printCase) // run reports a failed write
		switch err := c.Check(q.over); {
		case err == nil:
			p.chosen = append(p.chosen, c)
		case which == "all":
			p.skipped = append(p.skipped, c)
			fmt.Fprintf(out, "  left alone: %v\n", err)
		case refused == nil:
			refused = err
		}
	}
	if len(p.chosen) == 0 && refused != nil {
		return nil, refused
	}
	if len(p.chosen) == 0 && which != "all" {
		if !q.superseded && operator.KeepsSuperseded(reports[0], which) {
			return nil, fmt.Errorf("%s holds no replica of %s that is in use, and one that was superseded: -superseded recovers from it, if that is all there is", q.dirs[0], which)
		}
		return nil, fmt.Errorf("%s holds no replica of %s", q.dirs[0], which)
	}
	return p, nil
}

func caseName(c operator.Case) string {
	return display.GroupName(c.Structure) + display.Named(c.Survivors[0].Group.Name)
}

func printCase(out *display.Printer, c operator.Case) {
	out.Line("\n%s@%s%s", display.GroupName(c.Structure), c.Survivors[0].Group.Incarnation, display.Named(c.Survivors[0].Group.Name))
	out.Row("  NODE", "REPLICA", "KIND", "LAST INDEX (TERM)", "CHANGES", "NEWEST ENTRY", "DIRECTORY")
	for i, s := range c.Survivors {
		g, kind, mark := s.Group, "-", "  "
		for _, m := range g.Members {
			if m.Replica == g.Replica {
				kind = display.MemberKind(m.Voter)
			}
		}
		if i == 0 {
			mark = "* "
		}
		if g.Phase == raftgroup.PhaseSuperseded || g.Phase == raftgroup.PhaseQuarantined {
			kind = g.Phase
		}
		if s.Unfit != "" {
			kind = "UNFIT"
		}
		changes, newest := strconv.FormatUint(g.Changes, 10), display.Timestamp(g.LastWritten())
		if g.Incomplete != "" || g.SetAside != "" {
			changes, newest = "?", "?"
		}
		out.Row(mark+s.NodeID, g.Replica, kind, fmt.Sprintf("%d (%d)", g.Last, g.LastTerm), changes, newest, s.Dir)
	}
	for _, s := range c.Survivors {
		switch {
		case s.Unfit != "":
			out.Line("  unfit: %s: %s", s.Dir, s.Unfit)
		case s.Group.Incomplete != "":
			out.Line("  %s: who the members are is known as of index %d only: %s", s.Dir, s.Group.MembersAsOf, s.Group.Incomplete)
		}
	}
	for _, m := range c.Missing {
		runs := ""
		if slices.Contains(c.Running, m.NodeID) {
			runs = "; that node runs, and has it"
		}
		out.Line("  missing: replica %d on %s, a voter%s", m.Replica, m.NodeID, runs)
	}
}

// printLoss says what rebuilding may lose. surveyed: running nodes have said what they hold.
func printLoss(out io.Writer, cases []operator.Case, surveyed bool) {
	fmt.Fprint(out, `
A structure continues from its replica marked *, which is then its only one. All that this one has is kept, also changes
at its end that were perhaps never acknowledged. What only other nodes have is LOST: the amount is unknown.
`)
	asked := true
	for _, c := range cases {
		name := caseName(c)
		if c.Later != "" {
			_, _ = fmt.Fprintf(out, "LATER INCARNATION of %s: %s. What it holds is lost.\n", name, c.Later)
		}
		if c.Ended != "" {
			fmt.Fprintf(out, "DELETED: %s: %s. It ends again when it reaches the catalog.\n", name, c.Ended)
		}
		asked = asked && (c.Catalog || c.IsKnown())
	}
	if !asked && surveyed {
		_, _ = fmt.Fprintln(out, "The catalog has no quorum, so creations and deletions that these directories have missed are unknown.")
	} else if !asked {
		_, _ = fmt.Fprint(out, `No node was asked whether a structure has moved to other nodes, was deleted, or was recovered elsewhere since its
newest entry. If any node of the cluster runs, stop here, and ask it: -ask.
`)
	}
}
