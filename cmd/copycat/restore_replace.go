package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
)

// redundancyPatience bounds the wait for the voters of a replaced structure. It is the default of copycat wait.
const redundancyPatience = 10 * time.Minute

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
	name := displayName(cmp.Or(shardset.NameOf(r.target, r.opt.Names), r.target.String()))
	if _, err := io.WriteString(t.out, r.source.chosen+r.consequences(name)); err != nil {
		return err
	}
	if err := t.confirm(ctx, "This replaces "+name+" on every node.", name); err != nil {
		return err
	}

	began := time.Now()
	bar := newProgressBar(t.flags.Output())
	r.opt.Progress = bar.show
	info, err := upload(ctx, nodestatus.Replace, r.backup, t.dir, r.target, r.opt)
	bar.erase()
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w; if the node has received the whole backup, it still replaces %s", err, name)
	}
	if err != nil {
		return err
	}
	if err := summarizeBackup(t.out, "restored", info); err != nil {
		return err
	}
	if r.source.isArchive() {
		if _, err := fmt.Fprintf(t.out, "to undo this, run the command again with -at %s\n", exactTime(began)); err != nil {
			return err
		}
	}

	waiting, cancel := context.WithTimeout(ctx, redundancyPatience)
	defer cancel()
	if _, err := nodestatus.AwaitRedundant.Call(waiting, t.dir, r.target); err != nil {
		return fmt.Errorf("%s is replaced, but does not have its voters yet; keep this node running until copycat wait returns: %w", name, err)
	}
	_, err = fmt.Fprintf(t.out, "%s is replaced, and has its voters\n", name)
	return err
}

func (r replacement) consequences(name string) string {
	text := "all later writes to " + name + " are discarded, and keys whose TTL has passed since then expire at once\n" +
		"programs that do not use KeepOpen must open it again\n"
	if r.source.isArchive() {
		return text + "the archive keeps the present state, so a restore of the present moment undoes this\n" +
			"if this command is interrupted, repeat it with -at " + exactTime(r.source.fixed) + "\n"
	}
	return text + "only a backup of the present state can undo this: take one first with copycat backup\n"
}
