package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
)

// replacement is one run of restore -replace.
type replacement struct {
	task   *task
	source *restoreSource
	backup io.Reader
	target copycat.ID
	opt    copycat.RestoreOptions
}

// run prints what is going to be restored, asks, replaces the structure, and waits for its voters.
func (r replacement) run(ctx context.Context) error {
	t := r.task
	name := display.Name(cmp.Or(shardset.NameOf(r.target, r.opt.Names), r.target.String()))
	undoable, err := r.awaitArchived(ctx)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(t.out, r.source.chosen+r.consequences(name, undoable)); err != nil {
		return err
	}
	if err := t.confirm(ctx, "This replaces "+name+" on every node.", name); err != nil {
		return err
	}
	if undoable && !t.yes { // programs have gone on writing while the operator read
		if undoable, err = r.awaitArchived(ctx); err != nil {
			return err
		}
		if !undoable {
			return fmt.Errorf("the archive has fallen behind and could not undo this, so %s is unchanged; run the command again", name)
		}
	}

	began := time.Now()
	bar := newProgressBar(t.flags.Output())
	r.opt.Progress = bar.show
	info, err := upload(ctx, nodestatus.Replace, r.backup, t.dir, r.target, r.opt)
	bar.erase()
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w; if the node has received the whole backup, it still replaces %s, whose state of %s is then discarded", err, name, exactTime(began))
	}
	if err != nil {
		return err
	}
	if err := summarizeBackup(t.out, "restored", info); err != nil {
		return err
	}
	if undoable {
		if _, err := io.WriteString(t.out, r.wayBack(ctx, began, info.ClusterID)); err != nil {
			return err
		}
	}
	return r.reportVoters(name, info.Shortfall)
}

// wayBack says how to restore the state from before the replacement. Repeating the command does that only if it has
// read the target itself, from the present timeline of this cluster.
func (r replacement) wayBack(ctx context.Context, before time.Time, sourceCluster string) string {
	status, err := nodestatus.Ask(ctx, r.task.dir)
	ownCluster := err == nil && status.ClusterID == sourceCluster
	if ownCluster && r.opt.Structures[0] == r.target && r.source.point.Timeline == "" {
		return fmt.Sprintf("to undo this, run the command again with -at %s\n", exactTime(before))
	}
	return fmt.Sprintf("to undo this, run with this cluster's own archive: copycat restore -replace -structure %s -at %s ARCHIVE DIR\n", r.target, exactTime(before))
}

// reportVoters fails unless the replaced structure has its voters, or the operator has accepted fewer.
func (r replacement) reportVoters(name, shortfall string) error {
	t := r.task
	if shortfall != "" {
		warning := fmt.Sprintf("%s is replaced, but %s; do not repeat the command, and keep all nodes running until it has its voters", name, display.Printable(shortfall))
		if !r.opt.AllowFewerVoters {
			return errors.New(warning)
		}
		_, err := fmt.Fprintln(t.out, "warning:", warning)
		return err
	}
	_, err := fmt.Fprintf(t.out, "%s is replaced, and has its voters\n", name)
	return err
}

// awaitArchived reports whether the archive has all writes so far. It cannot fetch them once the structure is deleted.
func (r replacement) awaitArchived(ctx context.Context) (bool, error) {
	if !r.source.isArchive() {
		return false, nil
	}
	return nodestatus.AwaitArchived.Call(ctx, r.task.dir, struct{}{})
}

func (r replacement) consequences(name string, undoable bool) string {
	const takeBackup = "only a backup of the present state can undo this: take one first with copycat backup\n"
	text := "all later writes to " + name + " are discarded, and keys whose TTL has passed since then expire at once\n" +
		"programs that do not use KeepOpen must open it again\n"
	if !r.source.isArchive() {
		return text + takeBackup
	}
	if undoable {
		text += "the cluster's archive has the present state, so a restore of the present moment undoes this\n"
	} else {
		text += "the cluster has no current archive, so " + takeBackup
	}
	return text + "if this command is interrupted, repeat it with -at " + exactTime(r.source.fixed) + "\n"
}
