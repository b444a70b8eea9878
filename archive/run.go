package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// Options configures [Run]. The zero value works. Give all nodes the same.
type Options struct {
	// Keep is how long each moment stays restorable. Zero means a week. If the nodes differ, the longest wins.
	// A shorter one takes effect after an hour in which all nodes were up and none wanted more.
	Keep time.Duration
	// Interval is the time between two copies of the changes, from 10 ms to an hour. Zero means a second. A restore
	// holds everything that was acknowledged three intervals before its time, or three seconds if that is longer.
	Interval time.Duration
}

const (
	defaultKeep, defaultInterval = 7 * 24 * time.Hour, time.Second
	minInterval, maxInterval     = 10 * time.Millisecond, time.Hour

	// The pause after a failure doubles between these bounds.
	minBackoff, maxBackoff = 500 * time.Millisecond, 4 * time.Second
	// maxFailure bounds the text of a failure that the nodes are told.
	maxFailure = 1000
)

// Run archives the cluster of cc to a store, until ctx ends or [copycat.CopyCat.Shutdown] begins. It then writes a
// last round if it can, and returns ctx's error or [copycat.ErrClosed]. [RegisterFlags] calls it for a program.
//
// Call it on several nodes with the same store. One of them works, and the others make no requests until it fails.
//
// Run keeps retrying while the store or the cluster fails, and all nodes report that as
// [copycat.ConditionArchiveFailed] and [copycat.ConditionArchiveLagging]. Writes to the cluster never wait for it.
// Only at its first contact with the store does it give up: with [ErrUnconditional], [copycat.ErrNewerFormat], or an
// error of the store that matches [io/fs.ErrPermission] or [copycat.ErrConfig]. The node then reports that error
// as a condition, until the next call of Run or [End].
func Run(ctx context.Context, cc copycat.CopyCat, store Store, opt Options) error {
	opt.Keep, opt.Interval = cmp.Or(opt.Keep, defaultKeep), cmp.Or(opt.Interval, defaultInterval)
	switch {
	case store == nil:
		return fault.Config("the archive's store is nil")
	case opt.Keep < 0:
		return fault.Config("the archive's Keep is %s, which is negative", opt.Keep)
	case opt.Interval < minInterval || opt.Interval > maxInterval:
		return fault.Config("the archive's Interval is %s, outside %s to %s", opt.Interval, minInterval, maxInterval)
	}
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if n.Closed() {
		return fmt.Errorf("archive: %w", copycat.ErrClosed)
	}
	running, done := n.UntilShutdown(ctx)
	defer done()
	running, cancel := context.WithCancel(running)
	a := &archiver{Options: opt, node: n, client: &client{store: store}, candidate: n.Archiving().NewCandidate(opt.Interval, opt.Keep)}
	defer a.candidate.Close()
	defer cancel()
	if err := a.run(running); err != nil {
		return fmt.Errorf("archive: %w", err)
	}
	return cmp.Or(ctx.Err(), fmt.Errorf("archive: %w", copycat.ErrClosed))
}

// End tells all nodes that archiving has ended on purpose, so that they stop reporting its lag and release the log
// that they keep for it. It does not touch the store. The error names each node on which [Run] still runs, or that
// could not be reached; call it again then.
//
// The nodes also forget which directories have had an archive. A call of Run that waits because its [Dir] has lost
// the archive is no obstacle, and then begins a new one there.
func End(ctx context.Context, cc copycat.CopyCat) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	return n.Explain(n.Archiving().End(ctx))
}

// archiver is one call of Run.
type archiver struct {
	Options
	node      *node.Node
	client    *client
	candidate *archiving.Candidate
	listing   listing
	clock     clock
	checked   bool   // the store has passed the first contact
	storeID   string // as of the last contact
	failure   error  // why the last attempt has ended, until a round succeeds
}

// errOutdone means that another archiver does the work.
var errOutdone = errors.New("another archiver works")

// run competes for the work until ctx ends.
func (a *archiver) run(ctx context.Context) error {
	for backoff := minBackoff; ctx.Err() == nil; {
		if working, _ := a.candidate.Heard(); working && a.checked {
			a.failure = nil
			_ = pace.Sleep(ctx, minBackoff)
			continue
		}
		err := a.identify(ctx)
		if !a.checked && isRefusal(err) {
			a.candidate.GiveUp(ctx, failureText(err))
			return err
		}
		if err == nil {
			w := newWriter(ctx, a)
			err = w.run(ctx)
			if w.wrote {
				backoff = minBackoff
			}
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errOutdone), errors.Is(err, errTaken), errors.Is(err, errSealed):
			a.failure = nil
		default:
			a.fail(err)
		}
		a.candidate.Resign(ctx, failureText(a.failure), causeOf(a.failure))
		_ = pace.Sleep(ctx, backoff)
		backoff = min(2*backoff, maxBackoff)
	}
	return nil
}

// errNoCatalog stands for the errors of the catalog's replicas, which only the log has.
var errNoCatalog = errors.New("the catalog has no quorum, so the archiver cannot list the structures")

func (a *archiver) fail(err error) {
	if a.failure == nil {
		a.node.Archiving().Log.Warn("archiving has failed, and will be tried again", "error", err)
	}
	a.failure = err
	if errors.Is(err, catalog.ErrCatalogUnavailable) || errors.Is(err, errCatalogSuperseded) {
		a.failure = errNoCatalog
	}
}

// causeOf returns what is to blame for a failure of the whole archiver.
func causeOf(err error) archiving.Cause {
	switch {
	case errors.Is(err, errNoCatalog):
		return archiving.CauseQuorum
	case errors.Is(err, errBareDirectory):
		return archiving.CauseDirectory
	}
	return archiving.CauseStore
}

// failureText returns an error as one line, or "" for nil.
func failureText(err error) string {
	if err == nil {
		return ""
	}
	return usertext.Shorten(strings.ReplaceAll(err.Error(), "\n", "; "), maxFailure)
}
