package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// upgradeReport is the output of copycat upgrade.
type upgradeReport struct {
	clusterstatus.Upgrade
	Nodes []clusterstatus.Node `json:"nodes"`
}

func upgrade(ctx context.Context, t *task) error {
	finalize := t.flags.Bool("finalize", false, "make the upgrade final; this ends the rollback, and cannot be undone")
	hold := t.flags.Bool("hold", false, "keep the upgrade from becoming final by itself")
	resume := t.flags.Bool("resume", false, "end a hold, and start the week again")
	if _, err := t.parse(ctx, "", "Shows each node's version, to which release the cluster can go back, and what has ended or will end that.\n"+
		"An upgrade becomes final by -finalize, or by itself a week after the last node was upgraded."); err != nil {
		return err
	}
	var err error
	switch {
	case *finalize && *hold, *finalize && *resume, *hold && *resume:
		return usageError(t.flags, "give only one of -finalize, -hold and -resume")
	case *finalize, *hold, *resume:
		_, err = request(ctx, t, nodestatus.ChangeUpgrade, nodestatus.UpgradeChange{Finalize: *finalize, Hold: *hold, Patience: t.timeout * 9 / 10})
	}
	if err != nil {
		return err
	}
	c, err := request(ctx, t, nodestatus.GetCluster, struct{}{})
	if err != nil {
		return err
	}
	if c.Upgrade == nil {
		return fmt.Errorf("%w: this node runs an earlier release: ask a node that has been upgraded", errors.ErrUnsupported)
	}
	var out display.Printer
	printVersions(&out, c.Nodes)
	out.Line("")
	out.Row("rollback", c.Upgrade.Rollback)
	out.Row("upgrade", c.Upgrade.Next)
	text := out.String()
	return emit(t, upgradeReport{*c.Upgrade, c.Nodes}, text[:len(text)-1])
}

func printVersions(out *display.Printer, nodes []clusterstatus.Node) {
	out.Row("DATA CENTER", "NODE", "NAME", "LEVEL", "VERSION", "STATE")
	for _, n := range nodes {
		out.Row(display.Known(n.DataCenter), n.ID, cmp.Or(n.Name, "-"), display.Number(n.Level), cmp.Or(n.Version, "-"), n.State)
	}
}
