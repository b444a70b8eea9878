package archive

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/wal"
)

const (
	// parallelTails is how many groups are read at once, in pages of these sizes.
	parallelTails       = 64
	firstPage, nextPage = 256 << 10, 1 << 20
	// A page of at least largePage bytes goes to a data object, and so does whatever exceeds maxInline in one round.
	largePage, maxInline = 64 << 10, 4 << 20
	// baseWait is how long a round waits for the base of a new structure.
	baseWait = 400 * time.Millisecond
)

// track is what a writer knows of one incarnation of a structure, beside its state.
type track struct {
	source
	record catalog.Record
	upload *upload   // of a base, until a round refers to it
	retry  time.Time // of a failed upload
	broken bool      // the archived log cannot be continued
	err    error     // why the structure or its base is behind
	// compared says that the group's log has the archived fingerprint. suspect says that it has not been compared
	// since a restart, which may have rolled the disks back.
	compared, suspect bool

	// hidden are the ends of its log that a read delay still hides, oldest first. The archive holds all that was
	// committed before seen.
	hidden []hiddenEnd
	seen   instant

	// The present round's result: the change so far, and whether that makes the structure current.
	next    *structure
	current bool
}

type hiddenEnd struct {
	raftgroup.LogRun
	asked   instant
	visible time.Time
}

// continues reports whether the group's log continues what is archived of a structure, which may be nil.
func (t *track) continues(s *structure) bool {
	return !t.broken && s != nil && s.Base != nil && (id.Incarnation{Birth: s.Birth, Recovery: s.Base.Recovery}) == t.group.Incarnation
}

// hasAdopted reports whether the present round has a new base.
func (t *track) hasAdopted() bool { return t.next != nil && t.next.Base != nil }

// collector gathers one round. Its methods may run concurrently for different tracks.
type collector struct {
	*writer
	ctx    context.Context
	survey archiving.Survey
	start  time.Time
	began  instant
	packs  *packer

	mu     sync.Mutex
	ended  time.Time // of the last read
	inline int
}

func (w *writer) newCollector(ctx context.Context, v archiving.Survey, start time.Time) *collector {
	c := &collector{writer: w, ctx: ctx, survey: v, start: start, ended: time.Now(), packs: w.timeline.newPacker(ctx, w.state.Seq+1, partSize)}
	c.began = max(w.clock.at(start), w.state.Ended, w.through)
	return c
}

// collect returns the next round, and the entries that it holds itself.
func (c *collector) collect() (*round, []byte, error) {
	living := c.listing.living(c.survey)
	maps.DeleteFunc(c.tracks, func(s id.Structure, t *track) bool {
		ended := living[s].Group() != t.group
		if ended && t.upload != nil {
			t.upload.cancel()
		}
		return ended
	})
	var healthy, failing []*track
	for _, r := range living {
		switch t := c.track(r); {
		case !c.prepare(t):
		case t.err == nil:
			healthy = append(healthy, t)
		default:
			failing = append(failing, t)
		}
	}
	var reads errgroup.Group
	reads.SetLimit(parallelTails)
	for i, t := range slices.Concat(healthy, failing) {
		reads.Go(func() error {
			if i < len(healthy) || time.Since(c.start) < askPatience || i < len(healthy)+parallelTails { // the rest has its turn in another round
				c.advance(t, c.start.Add(baseWait), false)
			}
			return nil
		})
	}
	_ = reads.Wait() // always nil
	held := c.alignStores()
	if err := cmp.Or(c.packs.finish(), c.ctx.Err()); err != nil {
		return nil, nil, err
	}
	r, entries := c.assemble(held)
	return r, entries, nil
}

func (c *collector) track(r catalog.Record) *track {
	t := c.tracks[r.Structure]
	if t == nil || t.group != r.Group() {
		t = &track{source: source{group: r.Group()}}
		t.suspect = c.coldStart && t.continues(c.archived(t))
		c.tracks[r.Structure] = t
	}
	if t.record.HintAsOf != r.HintAsOf || t.hints == nil {
		t.hints = r.Nodes()
	}
	t.record, t.next, t.current = r, nil, false
	return t
}

// archived returns what the state has of a track's incarnation, or nil.
func (c *collector) archived(t *track) *structure {
	if s := c.state.Structures[t.group.Structure]; s != nil && s.Birth == t.group.Incarnation.Birth {
		return s
	}
	return nil
}

// prepare starts a base if one is due, and reports whether the round must read the group.
func (c *collector) prepare(t *track) bool {
	s := c.archived(t)
	if t.upload != nil && t.upload.failed() {
		t.err, t.retry, t.upload = t.upload.err, time.Now().Add(t.upload.took), nil
	}
	switch urgent := !t.continues(s); {
	case t.upload != nil:
	case !urgent && !s.wantsBase(c.began):
		t.retry = time.Time{}
	case !time.Now().Before(t.retry) && (urgent || c.bases.hasRoom()):
		c.startBase(t)
	}
	t.current = t.continues(s) && c.survey.EndsAt(t.group, s.Head.Index)
	if t.current && t.retry.IsZero() {
		t.err = nil
	}
	hasNewBase := t.upload != nil && t.upload.isDone()
	return !t.current || !t.compared || hasNewBase
}

// change returns the track's change in this round.
func (c *collector) change(t *track) *structure {
	if t.next == nil {
		t.next = &structure{ID: t.group.Structure, Birth: t.group.Incarnation.Birth}
		if s := c.archived(t); s != nil {
			t.next.Head, t.next.Keys = s.Head, s.Keys
		}
	}
	return t.next
}

// advance adopts a finished base, and reads the group's new entries. It waits until patience ends for a base that
// it cannot do without. With again, it reads the group even if this round has done so, or has found it unchanged.
func (c *collector) advance(t *track, patience time.Time, again bool) {
	s, u := c.archived(t), t.upload
	seemsUnchanged := t.current && t.next == nil
	if seemsUnchanged {
		c.compareIdle(t, s.Head)
	}
	continues := t.continues(s)
	t.current = t.current && !again
	if u != nil && !continues {
		u.await(c.ctx, patience)
	}
	uploaded := u != nil && u.isDone() && u.err == nil
	// A base that may be joined to the archived entries waits until those are known to be of the same history.
	awaitsComparison := continues && !t.compared
	if uploaded && !awaitsComparison && !t.hasAdopted() {
		c.adopt(t, continues)
		t.current = t.current || !again && !u.began.Before(c.start)
	}
	lacksBase := !continues && !t.hasAdopted()
	if t.current || lacksBase {
		return
	}
	err := c.fetch(t)
	if errors.Is(err, wal.ErrCompacted) && t.next.Base != nil {
		t.next, t.upload = nil, nil // the log after the new base is gone too
	}
	c.noteOutcome(t, err)
	if err != nil || t.retry.IsZero() {
		t.err = err
	}
}

func (c *collector) adopt(t *track, continues bool) {
	u, next := t.upload, c.change(t)
	keys := next.Keys
	next.Base, next.Continues, next.Keys = &u.base, continues && u.base.Index < next.Head.Index, u.keys
	if next.Continues {
		next.Log = slices.DeleteFunc(next.Log, func(e extent) bool { return e.Last <= u.base.Index })
		next.Keys = withLater(u.keys, keys)
	} else {
		next.Head, next.Log = u.head, nil
		t.compared = false
		t.suspect = false
	}
	c.noteRead()
}

// withLater adds to keys those of more that follow them. Both are ascending, since a rotation goes to a greater key.
func withLater(keys, more []copycat.KeyID) []copycat.KeyID {
	for _, key := range more {
		if len(keys) == 0 || key > keys[len(keys)-1] {
			keys = append(slices.Clone(keys), key)
		}
	}
	return keys
}

func (c *collector) noteRead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = time.Now()
}

// fetch adds to the track's change all that its group has committed, and that no read delay hides.
func (c *collector) fetch(t *track) error {
	next, service := c.change(t), c.node.Archiving()
	req := archiving.TailRequest{Group: t.group, After: next.Head.Index, MaxBytes: firstPage}
	page, node, err := t.tail(c.ctx, service, c.survey, req, firstTimeout)
	if err != nil {
		return err
	}
	c.noteRead()
	if page.Index < req.After { // the group's disks went back in time
		return errDiverged
	}
	if err := c.compare(c.ctx, t, node, next.Head); err != nil {
		t.avoid = node
		return err
	}
	end, stale := c.visibleEnd(t, page)
	var log []extent
	sum := next.Head.fingerprint
	for req.Until, req.MaxBytes = end.Index, nextPage; req.After < end.Index; req.After = page.Last {
		if page.Last <= req.After {
			if page, err = ask(c.ctx, service, node, req, pageTimeout); err != nil {
				t.avoid = node
				return err
			}
		}
		if page.Last <= req.After || page.Last > end.Index || len(page.Entries) == 0 {
			return raftgroup.ErrMalformedExport
		}
		sum.add(page.Entries, page.Last-req.After)
		log = append(log, c.keep(extent{First: req.After + 1, Last: page.Last, Size: len(page.Entries), entries: page.Entries}))
	}
	next.Stale = stale
	if len(log) > 0 {
		next.Log, next.Keys = append(next.Log, log...), withLater(next.Keys, end.Keys)
		next.Head = head{Index: end.Index, Commits: end.Commits, Options: end.Options, Bytes: end.Bytes, OldKeys: len(end.Keys) > 1}
		next.Head.fingerprint = sum
	}
	return nil
}

// visibleEnd returns the last end of the log that the archive may hold. If that is not the present end, it also returns
// up to when the structure is complete with it: a change is acknowledged only a read delay after its commit.
func (c *collector) visibleEnd(t *track, now raftgroup.LogRun) (end raftgroup.LogRun, stale instant) {
	if now.Hidden == 0 {
		t.hidden = nil
		return now, 0
	}
	if len(t.hidden) == 0 {
		t.seen = c.through
		if s := c.archived(t); s != nil && s.Stale != 0 {
			t.seen = s.Stale - span(now.ReadDelay)
		}
	}
	t.hidden = append(t.hidden, hiddenEnd{now, c.began, time.Now().Add(now.Hidden)})
	for len(t.hidden) > 1 && time.Now().After(t.hidden[1].visible) {
		t.hidden = t.hidden[1:]
	}
	if first := t.hidden[0]; time.Now().After(first.visible) {
		end, t.seen = first.LogRun, first.asked
	}
	if complete := t.seen + span(now.ReadDelay); complete < c.began {
		stale = max(complete, never)
	}
	return end, stale
}

// keep leaves a small page in the round, and moves a large one to a data object.
func (c *collector) keep(e extent) extent {
	c.mu.Lock()
	inline := e.Size < largePage && c.inline < maxInline
	if inline {
		c.inline += e.Size
	}
	c.mu.Unlock()
	if inline {
		return e
	}
	return c.packs.add(e)
}

// assemble compares the tracks with the state. The structures in held stay as they are, and become stale.
func (c *collector) assemble(held map[id.Structure]bool) (r *round, entries []byte) {
	r = &round{stamp: stamp{Seq: c.state.Seq + 1, Began: c.began, Slack: c.slack(), FinalLevel: c.node.Upgrade().Final}, Jumped: c.clock.jumped}
	r.Ended = max(c.clock.at(c.ended), c.began) + 1 // rounded up
	for key, s := range c.state.Structures {
		switch {
		case c.tracks[key] != nil:
		case !held[key]:
			r.Deleted = append(r.Deleted, key)
		case s.Stale == 0:
			r.Changes = append(r.Changes, structure{ID: key, Birth: s.Birth, Name: s.Name, Kind: s.Kind, Stale: c.through, Head: s.Head, Keys: s.Keys})
		}
	}
	for key, t := range c.tracks {
		if held[key] {
			t.next, t.current = nil, false
		}
		old, label := c.archived(t), t.record.Label
		if old != nil {
			label = label.Or(catalog.Label{Name: old.Name, Kind: old.Kind})
		}
		if old != nil && t.next == nil && t.current == (old.Stale == 0) && label.Name == old.Name && label.Kind == old.Kind {
			continue
		}
		next := c.change(t)
		next.Name, next.Kind = label.Name, label.Kind
		if !t.current {
			next.Stale = c.through
			if before := c.state.Structures[key]; before != nil && before.Stale != 0 {
				next.Stale = before.Stale
			}
		}
		if old == nil || next.Base != nil || len(next.Log) > 0 || next.Stale != old.Stale || next.Name != old.Name || next.Kind != old.Kind {
			r.Changes = append(r.Changes, *next)
		}
	}
	slices.SortFunc(r.Changes, func(a, b structure) int { return a.ID.CompareTo(&b.ID) })
	for _, s := range r.Changes {
		for i, e := range s.Log {
			if e.Object == "" {
				s.Log[i].Offset, entries = len(entries), append(entries, e.entries...)
			}
		}
	}
	return r, entries
}

// commit notes that the round is in the store.
func (c *collector) commit() {
	for _, t := range c.tracks {
		if t.hasAdopted() {
			t.upload, t.retry, t.broken = nil, time.Time{}, false
			if t.current {
				t.err = nil
				t.compared = true
			}
		}
		t.next = nil
	}
}
