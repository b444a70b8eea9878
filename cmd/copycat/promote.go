package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// promoteTimeout replaces the default of -timeout, because one step rebuilds all structures.
const promoteTimeout = 5 * time.Minute

func promote(ctx context.Context, t *task) error {
	var req nodestatus.PromoteRequest
	t.flags.BoolVar(&req.DryRun, "dry-run", false, "show each structure's copy and its last write, and change nothing")
	t.flags.BoolVar(&req.Force, "force", false, "proceed without silent nodes of this data center, without structures that have no copy here, beside two other data centers, and beside one that runs but takes no calls; includes -other-site-stopped")
	t.flags.BoolVar(&req.OtherSiteStopped, "other-site-stopped", false, "proceed although this data center cannot check that the other one is stopped, as when its names do not resolve")
	t.destructive()
	t.timeout, t.flags.Lookup("timeout").DefValue = promoteTimeout, promoteTimeout.String()
	if _, err := t.parse(ctx, "", "Makes the data center of the node on DIR the primary one, after the other of two is lost. Structures continue from\n"+
		"their copies here, and changes that had not arrived are lost. It refuses while the other data center answers.\n"+
		"Make sure that its nodes are stopped. After an interruption, run it again."); err != nil {
		return err
	}
	if !req.DryRun && !t.yes {
		preview := req
		preview.DryRun = true
		plan, err := request(ctx, t, nodestatus.Promote, preview)
		if err != nil {
			return err
		}
		if plan.Refusal != "" {
			return showPromotion(t, plan, "")
		}
		var out display.Printer
		printPromotion(&out, plan)
		out.Line("\nChanges that had not reached these copies will be lost. If the other data center still runs, stop it first.")
		if err := t.confirm(ctx, out.String(), plan.DataCenter); err != nil {
			return err
		}
	}
	report, err := request(ctx, t, nodestatus.Promote, req)
	if err != nil {
		return err
	}
	if req.DryRun {
		return showPromotion(t, report, "nothing was changed")
	}
	return showPromotion(t, report, fmt.Sprintf("the primary data center is %s\n\n%s", stored(report.DataCenter), nextSteps(t.dir)))
}

// nextSteps says what follows a promotion through a node.
func nextSteps(dir string) string {
	return "Next:\n" +
		"1. Send your clients to this data center. Programs must open their structures again.\n" +
		"2. Stop no node until this returns: copycat wait " + display.Printable(dir) + "\n" +
		"   Structures keep one voter while this data center has fewer than three voting nodes.\n" +
		"3. Once the other data center has its link, it becomes the standby, and copycat backup -superseded saves what it alone had.\n" +
		"4. If it is gone permanently, run copycat remove-node for each of its nodes.\n" +
		"   Until then, this data center needs copycat resume whenever all its nodes restart together."
}

// showPromotion prints a report, and then the outcome. It returns a refusal as an error.
func showPromotion(t *task, p nodestatus.Promotion, outcome string) error {
	var out display.Printer
	printPromotion(&out, p)
	if p.Refusal == "" {
		out.Line("\n%s", outcome)
	}
	err := emit(t, p, strings.TrimSuffix(out.String(), "\n"))
	if err == nil && p.Refusal != "" {
		err = fmt.Errorf("%w: %s", copycat.ErrPromotionRefused, string(p.Refusal))
	}
	return err
}

func printPromotion(out *display.Printer, p nodestatus.Promotion) {
	out.Row("STRUCTURE", "ACTION", "COPY ON", "LAST WRITE", "NOTE")
	unavailable := 0
	anyWritten := false
	for _, s := range p.Structures {
		written := "-"
		if s.Age > 0 {
			written = s.Age.Round(time.Second).String() + " ago"
			anyWritten = true
		}
		out.Row(cmp.Or(s.Name, display.GroupName(s.ID.String())), s.Action, cmp.Or(s.NodeName, s.NodeID, "-"), written, s.Note)
		if s.Action == nodestatus.ActionNoCopy || s.Action == nodestatus.ActionNoStandby {
			unavailable++
		}
	}
	if anyWritten {
		out.Line("\nLAST WRITE does not measure a loss: the copy of an idle structure is old and yet complete.")
	}
	if unavailable > 0 {
		out.Line("\n%d of these structures are unavailable without the other data center.", unavailable)
	}
}
