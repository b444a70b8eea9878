package archive

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// Point selects what [Open] reads.
type Point struct {
	// Time is by the cluster's clock. Zero means the latest moment.
	Time time.Time
	// Structures, unless empty, are the only ones to read. A sharded store includes its shards. One that did
	// not exist at that time is [copycat.ErrUnknownStructure].
	Structures []copycat.ID
	// Timeline is the name of a [Timeline]. It is needed only after an [*AmbiguousError].
	Timeline string
	// AllowIncomplete accepts structures that the archiver could not read at that time. [Reader.Stale] lists them.
	AllowIncomplete bool
}

// Reader streams one moment of an archive as a backup.
type Reader struct {
	// Time is the moment, which is never after the requested one. It is also the backup's [copycat.BackupInfo.Began].
	// The latest moment can also hold later changes, if its round was slow.
	Time     time.Time
	Timeline string
	// Stale are the structures that are older than the moment, or left out. It is empty without [Point.AllowIncomplete].
	Stale []Structure

	round  stamp // of the moment
	pipe   *io.PipeReader
	cancel context.CancelFunc
	done   chan struct{}
}

// Read implements [io.Reader]. Its error is a [*DamageError] if it needs an object that is missing or corrupt,
// and a [*NotCoveredError] if retention has deleted the moment meanwhile.
func (r *Reader) Read(p []byte) (int, error) { return r.pipe.Read(p) }

// Close ends the reading. It may be called repeatedly.
func (r *Reader) Close() error {
	r.cancel()
	err := r.pipe.Close()
	<-r.done
	return err
}

// Open returns a moment of the archive as a backup, for [copycat.Restore], [copycat.RestoreStructure] or
// [copycat.VerifyBackup]. It only reads the store, and needs no node. ctx also bounds the reading, and the caller
// must close the result.
//
// Errors are [ErrEmpty], [*NotCoveredError], [*AmbiguousError], [*DamageError], [copycat.ErrUnknownStructure],
// [copycat.ErrNewerFormat], [copycat.ErrConfig] for an unknown timeline, and those of the store.
func Open(ctx context.Context, store Store, at Point) (*Reader, error) {
	if store == nil {
		return nil, fault.Config("the archive's store is nil")
	}
	all, err := (&client{store: store}).timelines(ctx)
	if err != nil {
		return nil, err
	}
	if at.Timeline != "" {
		i := slices.IndexFunc(all, func(t *timeline) bool { return t.name == at.Timeline })
		if i < 0 {
			return nil, fault.Config("the archive has no timeline %s, but %s", usertext.Quote(at.Timeline), strings.Join(names(all), ", "))
		}
		all = all[i : i+1]
	}
	t, err := choose(ctx, all, at.instant())
	if err != nil {
		return nil, err
	}
	r := &Reader{Timeline: t.name, done: make(chan struct{})}
	selected, err := r.locate(ctx, t, at)
	if e, ok := err.(*NotCoveredError); ok {
		var ranges []Range
		for _, t := range all {
			ranges = append(ranges, t.ranges(ctx, len(e.Stale) == 0 && (at.AllowIncomplete || len(at.Structures) > 0))...)
		}
		e.Before, e.After = nearest(ranges, at.instant()-1, at.instant()+1)
	}
	if err != nil {
		return nil, t.explainAt(ctx, err, min(at.instant(), t.marks[len(t.marks)-1].time))
	}
	var out *io.PipeWriter
	r.pipe, out = io.Pipe()
	ctx, r.cancel = context.WithCancel(ctx)
	go func() {
		defer close(r.done)
		defer context.AfterFunc(ctx, func() { _ = out.CloseWithError(ctx.Err()) })() // it never fails
		err := t.writeBackup(ctx, out, r.Time, r.round.FinalLevel, selected)
		_ = out.CloseWithError(t.explainAt(ctx, err, r.round.Ended)) // nil is io.EOF
	}()
	return r, nil
}

func (p Point) instant() instant {
	switch {
	case p.Time.IsZero():
		return latest
	case p.Time.After((latest - 1).time()):
		return latest - 1
	}
	return instantOf(p.Time)
}

func names(timelines []*timeline) (names []string) {
	for _, t := range timelines {
		names = append(names, t.name)
	}
	return names
}

// explainAt is explain for a restore of one time. An object is not lost if retention has deleted that time's checkpoint.
func (t *timeline) explainAt(ctx context.Context, err error, at instant) error {
	if damageOf(err) == nil {
		return err
	}
	now := t.afterSweep(ctx)
	if now == nil || at >= now.first() {
		return t.explain(ctx, err)
	}
	e := &NotCoveredError{Time: at.time()}
	_, e.After = nearest(now.ranges(ctx, false), at, at)
	return e
}

// hasExpired reports whether retention accounts for the lack of checkpoints before the first one. A sweep that is
// running or was interrupted has left their rounds behind.
func (t *timeline) hasExpired(ctx context.Context) bool {
	s := t.lastState(ctx)
	return s != nil && t.expired(s) > 0
}

// locate finds the moment, and returns the structures to read.
func (r *Reader) locate(ctx context.Context, t *timeline, p Point) ([]*structure, error) {
	at := p.instant()
	if at < t.first() {
		if t.hasExpired(ctx) {
			return nil, &NotCoveredError{Time: p.Time}
		}
		if err := unlessDamage(t.findLostStart(ctx)); err != nil || at < t.first() {
			return nil, cmp.Or[error](err, &NotCoveredError{Time: p.Time})
		}
	}
	s, quiet, err := t.stateAt(ctx, at)
	if err != nil {
		return nil, err
	}
	through := max(s.Began, quiet)
	if at == latest {
		at = min(s.Ended, s.Began+s.Slack)
	} else if at > through+s.Slack {
		return nil, &NotCoveredError{Time: p.Time}
	}
	r.round = s.stamp
	r.Time = min(at, max(s.Ended, quiet)).time()
	selected, err := s.selected(p.Structures)
	if err != nil {
		return nil, fmt.Errorf("%w at %s", err, r.Time.Format(timeFormat))
	}
	for _, one := range selected {
		// A structure without a base yet may be left out within the slack, unless the caller has asked for it.
		asked := one.Base == nil && slices.Contains(p.Structures, one.ID)
		if one.Stale != 0 && at > one.Stale+s.Slack || asked {
			r.Stale = append(r.Stale, one.public(through))
		}
	}
	if len(r.Stale) > 0 && !p.AllowIncomplete {
		return nil, &NotCoveredError{Time: at.time(), Stale: r.Stale}
	}
	return slices.DeleteFunc(selected, func(one *structure) bool { return one.Base == nil }), nil
}

// selected returns the wanted structures, or all. Shards come last, so that a restore knows their stores.
func (s *state) selected(wanted []id.Structure) ([]*structure, error) {
	included := map[id.Structure]bool{}
	for _, w := range wanted {
		one := s.Structures[w]
		if one == nil {
			return nil, fmt.Errorf("%w: %s did not exist", copycat.ErrUnknownStructure, w)
		}
		included[w] = true
		for _, shard := range slices.Concat(shardset.ShardIDs(one.Name), shardset.ShardIDs(shardset.Alias(w))) {
			included[shard] = true
		}
	}
	var others, shards []*structure
	for _, one := range s.sorted() {
		switch parent := shardset.Label(one.Name, one.Kind).Parent; {
		case len(wanted) > 0 && !included[one.ID] && !slices.Contains(wanted, parent):
		case parent.IsZero():
			others = append(others, one)
		default:
			shards = append(shards, one)
		}
	}
	return append(others, shards...), nil
}
