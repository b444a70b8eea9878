package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
)

const (
	// heartbeat is how often an idle cluster writes a round, which proves that nothing has happened.
	heartbeat = time.Minute
	// catalogPatience is how long a writer waits for the catalog before it resigns. An election needs less.
	catalogPatience = 5 * time.Second
	// trustFor is how long after its last round a writer creates the next without confirming the store.
	trustFor = 5 * time.Second
	// So many gaps within gapsWithin show that the rounds take too long.
	manyGaps, gapsWithin = 3, 2 * time.Minute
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

	// coldStart says that neither this node nor most voting nodes have heard from a working archiver between their
	// own start and the load.
	coldStart bool

	paused  error   // why it writes no rounds for now
	through instant // the state is complete up to here, except for its stale structures
	commits uint64  // of the catalog at that time, or zero if they are not known
	wrote   bool
	wroteAt time.Time

	attempted stamp // of the last round that it has sent to the store
}

func newWriter(ctx context.Context, a *archiver) *writer {
	a.inheritClock()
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
		if w.wrote || w.paused != nil {
			w.awaitTurn(ctx, tick.C)
		}
	}
	if w.wrote && !w.node.Closed() {
		w.stop()
	}
	return nil
}

// awaitTurn waits for the next tick, or until a Compact asks for a round. A Compact needs two: the first archives the
// log, and the poll of the second moves the pins.
func (w *writer) awaitTurn(ctx context.Context, tick <-chan time.Time) {
	var hurried <-chan struct{}
	for rested := time.After(archiving.HurriedInterval); ; {
		select {
		case <-rested:
			hurried = w.candidate.Hurried()
			continue
		case <-hurried:
		case <-tick:
		case <-ctx.Done():
		}
		return
	}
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
	if w.timeline == nil {
		_, resume := w.candidate.Heard()
		w.coldStart = resume == archiving.Resume{} && !v.Witnessed
		return w.load(ctx)
	}
	if incarnationOf(w.timeline.name).Recovery != w.listing.group.Incarnation.Recovery {
		return errOutdone // the catalog was rebuilt, which begins another timeline
	}
	w.readClock(v)
	if w.clockBehind() > w.slack() {
		return w.stepBack(ctx)
	}
	w.paused = nil
	w.followKeep(v)
	if err := w.followDescent(ctx); err != nil {
		return err
	}
	c := w.newCollector(ctx, v, start)
	r, entries, err := c.collect()
	if err != nil {
		return err
	}
	if !w.wrote {
		var cancel context.CancelFunc
		ctx, cancel = w.withFirstRoundGrace(ctx)
		defer cancel()
	}
	r.Final = last
	// A structure could come and go unseen in a long pause between two polls, unless the catalog has stood still.
	watched := r.Began <= w.through+r.Slack || w.commits == w.listing.commits
	// The times that the clock has skipped must become a gap, even if nothing has changed.
	unchanged := len(r.Changes)+len(r.Deleted) == 0
	quiet := unchanged && watched && !r.Jumped
	if quiet {
		w.through, w.commits = r.Began, w.listing.commits
	}
	firstOrLast := !w.wrote || last
	due := firstOrLast || w.upkeep.urgent || w.isHeartbeatDue()
	mustWrite := !quiet || due
	if mustWrite {
		if err := w.write(ctx, r, entries); err != nil {
			return err
		}
	}
	c.commit()
	if last {
		return nil
	}
	return w.maintain(ctx, mustWrite)
}

func (w *writer) isHeartbeatDue() bool { return time.Since(w.upkeep.confirmed) >= heartbeat }

// load continues the last timeline of the catalog's incarnation, or begins the next if that one is sealed.
func (w *writer) load(ctx context.Context) error {
	cluster, last := w.node.Self().Cluster, w.listing.group.Incarnation
	names, err := w.client.timelineNames(ctx, cluster.String())
	if err != nil {
		return err
	}
	for _, name := range names {
		if other := incarnationOf(name); other.Recovery == last.Recovery {
			last.Birth = max(last.Birth, other.Birth)
		}
	}
	err = w.loadTimeline(ctx, timelineName(cluster, last))
	if errors.Is(err, errSealed) {
		last.Birth++
		err = w.loadTimeline(ctx, timelineName(cluster, last))
	}
	return err
}

// loadTimeline continues a timeline from its last round. If that is damaged, the next round starts afresh from new bases.
func (w *writer) loadTimeline(ctx context.Context, name string) error {
	t, err := w.client.timeline(ctx, name)
	if err != nil {
		return err
	}
	var s *state
	if len(t.marks) > 0 {
		s, _, err = t.stateAt(ctx, latest)
	}
	damage := damageOf(err)
	switch _, resume := w.candidate.Heard(); {
	case err != nil && damage == nil:
		return err
	case s == nil || damage != nil:
		if s, err = w.restart(ctx, t, s); err != nil {
			return err
		}
		w.through = never
		w.upkeep.restarted = true
	case s.sealed:
		return errSealed
	case resume.Hash == s.Sum:
		w.through = max(s.Began, instant(resume.Through))
	default:
		w.through = s.Began
	}
	if damage != nil {
		w.reportDamage(damage)
	}
	if s.Keep == 0 && len(t.marks) > 0 { // the window is not recorded, so some node may want all that is there
		s.Keep = s.Ended - t.first()
	}
	w.node.Archiving().LearnAncestors(s.Descent.ancestors())
	w.candidate.SetRecovery(incarnationOf(name).Recovery)
	w.timeline = t
	w.state = s
	w.wroteAt = time.Now()
	w.upkeep.confirmed = w.wroteAt
	w.upkeep.probing.began = w.wroteAt
	w.client.wrote.Store(s.Written)
	return nil
}

// restart returns an empty state that follows the last round. It keeps the history of s, which may be nil.
func (w *writer) restart(ctx context.Context, t *timeline, s *state) (*state, error) {
	if err := t.readTip(ctx); err != nil {
		return nil, err
	}
	if t.tip.sealed {
		return nil, errSealed
	}
	if s == nil {
		s = new(state)
		if err := w.inherit(ctx, s); err != nil {
			return nil, err
		}
	}
	for _, one := range s.Structures {
		s.retire(one, s.Ended)
	}
	if len(t.marks) > 0 {
		s.Ended = max(s.Ended, t.marks[len(t.marks)-1].time)
	}
	s.Seq = max(s.Seq, t.tip.Seq)
	s.Structures, s.Slack = map[id.Structure]*structure{}, 0
	return s, nil
}

// write stores a round, and applies it.
func (w *writer) write(ctx context.Context, r *round, entries []byte) error {
	// Retention frees old numbers, so a writer that has slept could create one again. The time of day counts too,
	// because the monotonic clock stops while a machine is suspended.
	slept := time.Since(w.wroteAt) > trustFor
	suspended := w.wrote && r.Ended > w.state.Ended+span(trustFor)
	if slept || suspended || w.isHeartbeatDue() {
		if err := w.confirmStore(ctx); err != nil {
			return err
		}
	}
	r.Previous, r.Quiet, r.Written = w.state.Sum, w.through, w.client.wrote.Load()
	content, err := encode(r, entries)
	if err != nil {
		return err
	}
	began := time.Now()
	w.attempted = r.stamp
	stored, err := w.client.put(ctx, w.timeline.name+rounds+number(r.Seq), content)
	if err != nil {
		return err
	}
	r.sum = stored.sum
	if !w.wrote {
		w.node.Archiving().Log.Info("this node archives the cluster", "timeline", w.timeline.name, "round", r.Seq)
	}
	w.state.apply(r)
	w.through = r.Began
	w.commits = w.listing.commits
	w.wrote = true
	w.wroteAt = began
	w.failure = nil
	w.clock.jumped = false
	w.upkeep.changed = w.upkeep.changed || len(r.Changes)+len(r.Deleted) > 0
	return nil
}

// progress is what the nodes are told.
func (w *writer) progress() archiving.Progress {
	now := w.clock.at(time.Now())
	switch {
	case w.paused != nil: // without a lag, that which the nodes report grows
		return archiving.Progress{Failure: failureText(w.paused), Cause: archiving.CauseStep, Clock: int64(now), Resume: w.resume()}
	case !w.wrote:
		return archiving.Progress{Failure: failureText(w.failure), Cause: causeOf(w.failure)}
	}
	p := archiving.Progress{Clock: int64(now), Resume: w.resume()}
	if complete := w.state.complete(w.through); complete != never {
		p.Lag = new(time.Duration(max(now-complete, 0)) * time.Millisecond)
	}
	var failed *track
	for _, t := range w.tracks {
		if t.err != nil && (failed == nil || t.record.Structure.CompareTo(&failed.record.Structure) < 0) {
			failed = t
		}
	}
	err := errors.Join(w.upkeep.err, w.state.checkGaps(now))
	if failed != nil {
		if _, inStore := errors.AsType[writeError](failed.err); err == nil && !inStore {
			p.Cause = archiving.CauseQuorum
		}
		err = errors.Join(err, fmt.Errorf("structure %s: %w", failed.record.Structure, failed.err))
	}
	if rivals := w.upkeep.watch.last.rivals; err == nil && len(rivals) > 1 {
		p.Cause = archiving.CauseAmbiguous
		err = fmt.Errorf("a restore of the latest moment must name a timeline, because several could be meant: %s", strings.Join(rivals, ", "))
	}
	p.Failure = failureText(err)
	return p
}

func (w *writer) resume() archiving.Resume {
	return archiving.Resume{Hash: w.state.Sum, Through: int64(w.through)}
}

// checkGaps fails if gaps keep occurring. The lag does not show them, because each is short.
func (s *state) checkGaps(now instant) error {
	count := 0
	for _, g := range slices.Backward(s.Gaps) {
		if g.To < now-span(gapsWithin) {
			break
		}
		if !g.Partial && !g.Step {
			count++
		}
	}
	if count < manyGaps {
		return nil
	}
	return fmt.Errorf("the archive has had %d gaps within %s: the store is too slow, or archiving is often interrupted", count, gapsWithin)
}

// needed returns the first index of a group's log that the archive still needs, or zero. That includes the entries
// of the fingerprint, without which no writer can continue the log.
func (w *writer) needed(g id.Group) uint64 {
	t := w.tracks[g.Structure]
	if t == nil || t.group != g {
		return 0
	}
	if s := w.state.Structures[g.Structure]; t.continues(s) {
		return cmp.Or(s.Head.SumFrom, s.Head.Index+1)
	}
	if t.upload != nil {
		return t.upload.last.Load()
	}
	return 0
}
