package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
)

// restoreBackup verifies a backup, or restores it into a new directory or a running cluster.
func restoreBackup(ctx context.Context, t *task) error {
	var opt copycat.RestoreOptions
	var as *copycat.ID
	t.flags.Func("structure", "restore only this `name` or ID; may be repeated", appendStructure(&opt.Structures, &opt.Names))
	var source restoreSource
	source.defineFlags(t.flags)
	storeFlags(t.flags, &opt.Names, &opt.AllowIncomplete)
	t.flags.Func("as", "restore one structure into the cluster that runs on DIR, under this `name` or ID, or new for a fresh ID", func(text string) (err error) {
		as, err = parseRestoreTarget(text, &opt.Names)
		return err
	})
	replace := t.flags.Bool("replace", false, "replace the live -structure in the cluster that runs on DIR, which discards its later writes")
	t.flags.BoolVar(&opt.AllowFewerVoters, "allow-fewer-voters", false, "with -replace, go on although too few nodes answer; one disk then acknowledges the writes")
	t.destructive()
	verify := t.flags.Bool("verify", false, "only check FILE and list its structures; takes no DIR")
	explain(t.flags, "[FLAGS] FILE DIR", "Restores a backup into the missing or empty directory DIR, as the first node of a new cluster.\n"+
		"If FILE is -, the backup comes from standard input. FILE may also be an archive: a directory or s3://BUCKET/PREFIX.\n"+
		"With -as or -replace, it restores one structure into the cluster that runs on DIR.")
	operands, err := parseOperands(t.flags, t.args, func() []string {
		if *verify {
			return []string{"FILE"}
		}
		return []string{"FILE", "DIR"}
	})
	if err != nil {
		return err
	}
	if as != nil && (*verify || len(opt.Structures) > 1) {
		return usageError(t.flags, "-as takes at most one -structure, and no -verify")
	}
	restoresOneWhole := len(opt.Structures) == 1 && !*verify && !opt.AllowIncomplete
	if *replace && !restoresOneWhole {
		return usageError(t.flags, "-replace takes exactly one -structure, and neither -verify nor -allow-incomplete")
	}
	if opt.AllowFewerVoters && !*replace {
		return usageError(t.flags, "-allow-fewer-voters needs -replace")
	}
	canConfirm := t.yes || operands[0] != "-" // the answer would come from standard input too
	if *replace && !canConfirm {
		return usageError(t.flags, "-replace needs -yes if the backup comes from standard input")
	}
	intoRunningCluster := as != nil || *replace
	newCluster := !intoRunningCluster && !*verify
	if newCluster && nodestatus.IsAddress(operands[1]) {
		return usageError(t.flags, "without -as or -replace, DIR must be a directory, not a network address")
	}
	in, err := source.open(ctx, t, operands[0], opt)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // it was only read
	if *replace {
		t.dir = operands[1]
		return replacement{task: t, source: &source, backup: in, target: *cmp.Or(as, &opt.Structures[0]), opt: opt}.run(ctx)
	}
	t.in = in
	bar := newProgressBar(t.flags.Output())
	opt.Progress = bar.show
	var info copycat.BackupInfo
	verb, details := "restored", []byte(nil)
	switch {
	case *verify:
		info, err = copycat.VerifyBackup(ctx, t.in, opt)
		verb = "verified"
		for _, s := range info.Structures {
			details = fmt.Appendf(details, "%s  commits %d  voters %d  about %s%s%s\n", s.ID, s.Commits, s.Options.Voters, humanize.IBytes(uint64(s.Bytes)), display.Named(s.Name), neededKeys(s.Keys))
		}
	case as != nil:
		info, err = upload(ctx, nodestatus.Restore, t.in, operands[1], *as, opt)
		details = fmt.Appendf(nil, "its ID is %s; copycat wait returns when it has all its voters\n", as)
	default:
		var rootOwned string
		rootOwned, err = operator.RestoreForOwner(operands[1], func() (err error) {
			info, err = copycat.Restore(ctx, t.in, operands[1], opt)
			return err
		})
		if errors.Is(err, copycat.ErrNotEmpty) && len(opt.Structures) == 1 {
			err = fmt.Errorf("%w; to restore into the cluster that runs there, add -replace, or -as with another name", err)
		}
		if rootOwned != "" {
			details = fmt.Appendf(nil, "the files belong to root; if the node runs as another user, first run: chown -R USER: %q\n", rootOwned)
		}
		details = fmt.Appendf(details, "start a node on %q, and then let nodes with empty directories join it\n", operands[1])
	}
	if bar.erase(); err == nil {
		err = summarizeBackup(t.out, verb, info)
	}
	if err == nil {
		_, err = io.WriteString(t.out, source.chosen+string(details))
	}
	return err
}

func parseRestoreTarget(text string, typed *[]string) (*copycat.ID, error) {
	if text != "new" {
		return parseStructure(text, typed)
	}
	s, err := id.NewStructure(time.Now(), rand.Reader)
	return &s, err
}

// maxShortfall bounds the text that upload reads from the node.
const maxShortfall = 4 << 10

// upload sends a backup to a running node. Verifying it on the way gives the progress and the summary.
func upload(ctx context.Context, to nodestatus.Stream[nodestatus.RestoreRequest], backup io.Reader, dir string, as copycat.ID, opt copycat.RestoreOptions) (copycat.BackupInfo, error) {
	r, w := io.Pipe()
	answer := make(chan error, 1)
	var shortfall []byte // set before answer has its error
	go func() {
		done, err := to.Open(ctx, dir, nodestatus.RestoreRequest{
			Structures: opt.Structures, As: as, Names: opt.Names, AllowIncomplete: opt.AllowIncomplete, AllowFewerVoters: opt.AllowFewerVoters,
		}, r)
		if err == nil {
			shortfall, err = io.ReadAll(io.LimitReader(done, maxShortfall))
			err = errors.Join(err, done.Close())
		}
		answer <- errors.Join(err, r.Close())
	}()
	sent := &checkedOutput{Writer: w}
	info, err := copycat.VerifyBackup(ctx, io.TeeReader(backup, sent), opt)
	_ = w.CloseWithError(err) // always nil
	if refused := <-answer; refused != nil && (err == nil || sent.err != nil) {
		err = refused
	}
	info.Shortfall = string(shortfall)
	return info, err
}
