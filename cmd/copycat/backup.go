package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
)

// backUp streams a backup from a running node into a file, and verifies it on the way.
func backUp(ctx context.Context, t *task) error {
	var req nodestatus.BackupRequest
	t.flags.Func("structure", "include only this `name` or ID; may be repeated", appendStructure(&req.Structures, &req.Names))
	var bare []string // an exclusion written as name:NAME need not exist
	t.flags.Func("exclude", "leave out this `name` or ID; may be repeated", func(text string) error {
		bare = append(bare, text)
		return appendStructure(&req.Exclude, &req.Names)(text)
	})
	storeFlags(t.flags, &req.Names, &req.AllowIncomplete)
	t.flags.DurationVar(&req.QuorumTimeout, "quorum-timeout", 30*time.Second, "how long to wait for a starting node, and for the quorum of the catalog and of each structure")
	force := t.flags.Bool("force", false, "replace FILE if it exists")
	superseded := t.flags.Bool("superseded", false, "back up this node's superseded replicas, which hold what a promotion or a recovery lost; the node may be stopped")
	var locals []uint64
	t.flags.Func("log-number", "with -superseded, take the replica with this `number` instead of its structure's newest; may be repeated", func(text string) error {
		local, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return errors.New("expected a log number, as copycat inspect shows it")
		}
		locals = append(locals, local)
		return nil
	})
	operands, err := t.parseFixed("[FLAGS] DIR FILE", "Backs up the whole cluster through the node that runs on DIR. FILE appears only when it is complete.\n"+
		"If FILE is -, the backup goes to standard output.", "DIR", "FILE")
	if err != nil {
		return err
	}
	target := backupTarget{file: operands[0], replace: *force, names: req.Names, allowIncomplete: req.AllowIncomplete}
	if *superseded {
		selection := operator.ShelfSelection{Structures: req.Structures, Exclude: req.Exclude, Locals: locals, Names: req.Names, AllowIncomplete: req.AllowIncomplete}
		return backUpSuperseded(ctx, t, selection, target)
	}
	if len(locals) > 0 {
		return usageError(t.flags, "-log-number needs -superseded")
	}
	var info copycat.BackupInfo
	err = t.onceStarted(ctx, req.QuorumTimeout, func() (err error) {
		if err := errors.Join(checkNames(ctx, t.dir, req.Structures, req.Names), checkNames(ctx, t.dir, req.Exclude, bare)); err != nil {
			return err
		}
		info, err = target.save(ctx, t, func(ctx context.Context) (io.ReadCloser, error) { return nodestatus.Backup.Open(ctx, t.dir, req, nil) })
		return err
	})
	if err != nil {
		return err
	}
	if len(req.Structures) == 0 && !req.AllowIncomplete {
		if _, err := nodestatus.RecordBackup.Call(ctx, t.dir, info.Began); err != nil {
			_, _ = fmt.Fprintln(t.flags.Output(), "warning: the backup is complete, but the node did not record its time:", err)
		}
	}
	return summarizeBackup(t.out, "backed up", info)
}

// backupTarget says where a backup goes, and how it is verified.
type backupTarget struct {
	file            string
	replace         bool
	names           []string
	allowIncomplete bool
}

// save verifies the stream that open returns while it writes it. If that takes standard output, t.out becomes standard error.
func (b backupTarget) save(ctx context.Context, t *task, open func(context.Context) (io.ReadCloser, error)) (info copycat.BackupInfo, err error) {
	download := func(w io.Writer) error {
		stream, err := open(ctx)
		if err != nil {
			return err
		}
		bar := newProgressBar(t.flags.Output())
		defer bar.erase()
		saved := &checkedOutput{Writer: w} // so that a write error is not reported as a fault of the stream
		info, err = copycat.VerifyBackup(ctx, io.TeeReader(stream, saved), copycat.RestoreOptions{Progress: bar.show, Names: b.names, AllowIncomplete: b.allowIncomplete})
		if saved.err != nil {
			err = saved.err
		}
		return errors.Join(err, stream.Close())
	}
	switch {
	case b.file != "-":
		signals := []os.Signal{syscall.SIGTERM}
		if !signal.Ignored(syscall.SIGHUP) { // as under nohup
			signals = append(signals, syscall.SIGHUP)
		}
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, signals...) // so that a partial file is removed
		defer stop()
		err = writeAtomically(b.file, b.replace, download)
	case isTerminal(t.out):
		err = errors.New("standard output is a terminal: redirect it, or name a file")
	default:
		err = download(t.out)
		t.out = t.flags.Output()
	}
	return info, err
}

func summarizeBackup(out io.Writer, verb string, info copycat.BackupInfo) error {
	noun := "structures"
	if len(info.Structures) == 1 {
		noun = "structure"
	}
	text := fmt.Sprintf("%s %d %s of cluster %s as of %s (%s)\n",
		verb, len(info.Structures), noun, info.ClusterID, info.Began.Format(time.RFC3339), humanize.IBytes(uint64(info.Bytes)))
	var keys []copycat.KeyID
	for _, s := range info.Structures {
		keys = append(keys, s.Keys...)
	}
	if slices.Sort(keys); len(keys) > 0 {
		text += fmt.Sprintf("its encrypted structures need%s: keep them as long as this backup\n", neededKeys(slices.Compact(keys)))
	}
	for _, s := range info.Deleted {
		text += fmt.Sprintf("%s is not included: it was deleted during the backup\n", s)
	}
	_, err := io.WriteString(out, text)
	return err
}

// neededKeys continues a line about a structure in a backup.
func neededKeys[Key ~uint32](keys []Key) (text string) {
	for i, key := range keys {
		text += fmt.Sprintf("%s key %d", strings.Repeat(",", min(i, 1)), key)
	}
	return text
}
