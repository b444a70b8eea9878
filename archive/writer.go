package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
)

const (
	// heartbeat is how often an idle cluster writes a round, which proves that nothing has happened.
	heartbeat = time.Minute
	// catalogPatience is how long a writer waits for the catalog before it resigns. An election needs less.
	catalogPatience = 5 * time.Second
	// trustFor is how long after its last round a writer creates the next without looking for another writer's.
	trustFor = 5 * time.Second
)

// writer works from one takeover until its first error. It starts from the store, and what it knows ends with it.
type writer struct {
	*archiver
	ctx    context.Context // of its background tasks
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	timeline *timeline // nil until it is loaded
	state    *state
	tracks   map[id.Structure]*track
	stores   map[id.Structure]*shardedStore
	bases    uploader
	upkeep   upkeep

	clock   clock
	through instant // the state is complete up to here, except for its stale structures
	commits uint64  // of the catalog at that time, or zero if they are not known
	wrote   bool
	wroteAt time.Time
}

func newWriter(ctx context.Context, a *archiver) *writer {
	w := &writer{archiver: a, tracks: map[id.Structure]*track{}, stores: map[id.Structure]*shardedStore{}, bases: newUploader()}
	w.ctx, w.cancel = context.WithCancel(context.WithoutCancel(ctx)) // the last round still needs bases
	return w
}

// run writes rounds until ctx ends, or returns why it cannot.
func (w *writer) run(ctx context.Context) error {
	defer w.tasks.Wait()
	defer w.cancel()
	tick := time.NewTicker(w.Interval)
	defer tick.Stop()
	for listed := time.Now(); ctx.Err() == nil; {
		err := w.round(ctx, false)
		switch {
		case ctx.Err() != nil:
		case err == nil:
			listed = time.Now()
		case !errors.Is(err, catalog.ErrCatalogUnavailable) || !w.wrote || time.Since(listed) > catalogPatience+w.Interval:
			return err
		}
		if w.wrote {
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
		}
	}
	if w.wrote && !w.node.Closed() {
		last, cancel := context.WithTimeout(w.node.Context(), farewell)
		defer cancel()
		clear(w.stores) // they may include a round that was cut short
		if err := w.round(last, true); err != nil {
			w.node.Archiving().Log.Info("the archive's last round was not written", "error", err)
		}
		w.candidate.Resign(last, "")
	}
	return nil
}

// round polls the cluster, and writes what has changed. The first call only loads the state.
func (w *writer) round(ctx context.Context, last bool) error {
	start := time.Now()
	v := w.candidate.Poll(ctx, w.wrote, w.progress(), w.needed)
	if v.Outdone {
		return errOutdone
	}
	if err := w.followCatalog(ctx, v); err != nil {
		return err
	}
	w.clock.set(start, v.Clocks, w.node.Archiving().Wall())
	name := timelineName(w.node.Self().Cluster, w.listing.group.Incarnation)
	if w.timeline == nil {
		return w.load(ctx, name)
	}
	if name != w.timeline.name {
		return errOutdone // the catalog was rebuilt, which begins another timeline
	}
	c := w.newCollector(ctx, v, start)
	r, entries, err := c.collect()
	if err != nil {
		return err
	}
	r.Final = last
	// A structure could come and go unseen in a long pause between two polls, unless the catalog has stood still.
	quiet := len(r.Changes)+len(r.Deleted) == 0 && (r.Began <= w.through+r.Slack || w.commits == w.listing.commits)
	if quiet {
		w.through, w.commits = r.Began, w.listing.commits
	}
	if !quiet || last || !w.wrote || time.Since(w.wroteAt) >= heartbeat {
		if err := w.write(ctx, r, entries); err != nil {
			return err
		}
	}
	c.commit()
	if last {
		return nil
	}
	return w.maintain(ctx)
}

// load continues the timeline from its last round. If that is damaged, the next round starts afresh from new bases.
func (w *writer) load(ctx context.Context, name string) error {
	t, err := w.client.timeline(ctx, name)
	if err != nil {
		return err
	}
	var s *state
	if len(t.marks) > 0 {
		s, _, err = t.stateAt(ctx, latest)
	}
	if unlessDamage(err) != nil {
		return err
	}
	if s == nil || err != nil {
		w.upkeep.noteDamage(err)
		if s, err = t.restart(ctx, s); err != nil {
			return err
		}
		w.through, w.upkeep.restarted = never, true
	} else if _, resume := w.candidate.Heard(); resume.Hash == s.Sum {
		w.through = max(s.Began, instant(resume.Through))
	} else {
		w.through = s.Began
	}
	w.timeline, w.state, w.wroteAt = t, s, time.Now()
	w.client.wrote.Store(s.Written)
	return nil
}

// restart returns an empty state that follows the last round. It keeps the history of s, which may be nil.
func (t *timeline) restart(ctx context.Context, s *state) (_ *state, err error) {
	if s == nil {
		s = new(state)
	}
	for _, one := range s.Structures {
		s.retire(one, s.Ended)
	}
	if len(t.marks) > 0 {
		m := t.marks[len(t.marks)-1]
		s.Seq, s.Ended = max(s.Seq, m.seq), max(s.Ended, m.time)
	}
	s.Structures, s.Slack = map[id.Structure]*structure{}, 0
	s.Seq, err = t.lastRound(ctx, s.Seq)
	return s, err
}

// write stores a round, and applies it.
func (w *writer) write(ctx context.Context, r *round, entries []byte) error {
	// Retention frees old numbers, so a writer that has slept could create one again. The time of day counts too,
	// because the monotonic clock stops while a machine is suspended.
	if time.Since(w.wroteAt) > trustFor || w.wrote && r.Ended > w.state.Ended+span(trustFor) {
		last, err := w.timeline.lastRound(ctx, w.state.Seq)
		if err != nil {
			return err
		}
		if last != w.state.Seq {
			return errTaken
		}
	}
	r.Previous, r.Quiet, r.Written = w.state.Sum, w.through, w.client.wrote.Load()
	content, err := encode(r, entries)
	if err != nil {
		return err
	}
	began := time.Now()
	stored, err := w.client.put(ctx, w.timeline.name+rounds+number(r.Seq), content)
	if err != nil {
		return err
	}
	r.sum = stored.sum
	if !w.wrote {
		w.node.Archiving().Log.Info("this node archives the cluster", "timeline", w.timeline.name, "round", r.Seq)
	}
	w.state.apply(r)
	w.through, w.commits, w.wrote, w.wroteAt, w.failure = r.Began, w.listing.commits, true, began, ""
	w.upkeep.changed = w.upkeep.changed || len(r.Changes)+len(r.Deleted) > 0
	return nil
}

// progress is what the nodes are told.
func (w *writer) progress() archiving.Progress {
	p := archiving.Progress{Failure: w.failure}
	if !w.wrote {
		return p
	}
	now := w.clock.at(time.Now())
	if complete := w.state.complete(w.through); complete != never {
		p.Lag = new(time.Duration(max(now-complete, 0)) * time.Millisecond)
	}
	p.Resume = archiving.Resume{Hash: w.state.Sum, Through: int64(w.through)}
	var failed *track
	for _, t := range w.tracks {
		if t.err != nil && (failed == nil || t.record.Structure.CompareTo(&failed.record.Structure) < 0) {
			failed = t
		}
	}
	err := w.upkeep.failure()
	if failed != nil {
		err = errors.Join(err, fmt.Errorf("structure %s: %w", failed.record.Structure, failed.err))
	}
	p.Failure = failureText(err)
	return p
}

// needed returns the first index of a group's log that the archive still needs, or zero.
func (w *writer) needed(g id.Group) uint64 {
	t := w.tracks[g.Structure]
	if t == nil || t.group != g {
		return 0
	}
	if s := w.state.Structures[g.Structure]; t.continues(s) {
		return s.Head.Index + 1
	}
	if t.upload != nil {
		return t.upload.next.Load()
	}
	return 0
}

// clock is the median of the nodes' clocks.
type clock struct {
	anchor time.Time // of the monotonic clock
	then   time.Time // the cluster's time at the anchor
	// The same of the first poll.
	firstAnchor, firstThen time.Time
}

// set takes a poll's readings. Between two middle ones it stays near its last time, or at first near the local one.
func (c *clock) set(start time.Time, readings []time.Time, own time.Time) {
	if !c.anchor.IsZero() {
		own = c.then.Add(start.Sub(c.anchor))
	}
	middle := readings[(len(readings)-1)/2 : len(readings)/2+1]
	c.anchor, c.then = start, slices.MinFunc(middle, func(a, b time.Time) int { return cmp.Compare(a.Sub(own).Abs(), b.Sub(own).Abs()) })
	if c.firstAnchor.IsZero() {
		c.firstAnchor, c.firstThen = c.anchor, c.then
	}
}

func (c *clock) at(t time.Time) instant { return instantOf(c.then.Add(t.Sub(c.anchor))) }

// steady is the present time without the forward steps that this writer has seen, so that they expire nothing.
func (c *clock) steady() instant {
	return min(c.at(time.Now()), instantOf(c.firstThen.Add(time.Since(c.firstAnchor))))
}
