package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/copycat-replication/copycat/id"
)

const (
	// parallelReads is how many objects are read at once.
	parallelReads = 8
	// maxSkipped is how many corrupt checkpoints a reader passes over, by replaying the rounds before them.
	maxSkipped = 2
	// maxReplayed bounds the entries that a reader holds from rounds. It is several times what a writer leaves there.
	maxReplayed = 128 << 20
)

// mark names a checkpoint: its round, and when that ended.
type mark struct {
	seq  uint64
	time instant
}

func (m mark) name() string { return number(m.seq) + "-" + number(uint64(m.time)) }

// timeline reads the objects of one timeline.
type timeline struct {
	*client
	name  string
	marks []mark // oldest first
	// oldestListed is the round of the oldest checkpoint that the store had, or zero.
	oldestListed uint64
	tip          tip // after readTip
}

// tip describes a timeline's last round.
type tip struct {
	stamp
	final  bool // its writer has stopped in order
	sealed bool
}

// live returns until when the timeline may have been in use. An idle writer's next round would have come by then.
func (p tip) live() instant {
	if p.final || p.sealed {
		return p.Ended + p.Slack
	}
	return p.Ended + p.Slack + span(heartbeat)
}

// timelineName names a timeline after the catalog's incarnation. The catalog's birth is always 1, so that number
// can count the timelines that steps of the clock begin.
//
// It writes the incarnation with underscores. Some servers list folder by folder, which differs from byte
// order if one name continues another with a character that sorts before the slash, as "1.1" continues "1".
func timelineName(cluster id.Cluster, catalog id.Incarnation) string {
	return cluster.String() + "-" + strings.NewReplacer(".", "_", "-", "_").Replace(catalog.String())
}

func parseTimelineName(name string) (id.Incarnation, error) {
	cluster, catalog, _ := strings.Cut(name, "-")
	if _, err := id.ParseCluster(cluster); err != nil {
		return id.Incarnation{}, err
	}
	return id.ParseIncarnation(strings.Replace(strings.Replace(catalog, "_", ".", 1), "_", "-", 1))
}

func isTimelineName(name string) bool {
	_, err := parseTimelineName(name)
	return err == nil
}

func incarnationOf(timeline string) id.Incarnation {
	incarnation, _ := parseTimelineName(timeline) // only valid names are listed
	return incarnation
}

func clusterOf(timeline string) string {
	cluster, _, _ := strings.Cut(timeline, "-")
	return cluster
}

func (c *client) timeline(ctx context.Context, name string) (*timeline, error) {
	t := &timeline{client: c, name: name}
	err := c.walk(ctx, name+checkpoints, 0, func(seq uint64, name string) bool {
		_, rest, _ := cutNumber(name)
		at, _, _ := cutNumber(rest)
		if m := (mark{seq, instant(at)}); m.name() == name && m.time > never && m.time < latest {
			t.marks = append(t.marks, m)
		}
		return true
	})
	if len(t.marks) > 0 {
		t.oldestListed = t.marks[0].seq
	}
	return t, err
}

// timelines returns those that have a checkpoint or have lost it. The oldest cluster comes first, and each cluster's
// timelines are in the order of their descent.
func (c *client) timelines(ctx context.Context) (all []*timeline, _ error) {
	names, err := c.timelineNames(ctx, "")
	if err != nil {
		return nil, err
	}
	first := map[string]instant{} // by cluster
	for _, name := range names {
		t, err := c.timeline(ctx, name)
		if err == nil && len(t.marks) == 0 {
			err = t.findLostStart(ctx)
		}
		if err != nil {
			return nil, err
		}
		if len(t.marks) > 0 {
			all = append(all, t)
			first[clusterOf(name)] = cmp.Or(first[clusterOf(name)], t.first())
		}
	}
	if len(all) == 0 {
		return nil, ErrEmpty
	}
	slices.SortStableFunc(all, func(a, b *timeline) int { return cmp.Compare(first[clusterOf(a.name)], first[clusterOf(b.name)]) })
	return all, nil
}

// timelineNames returns the folders of one cluster, or of all, ordered by cluster and descent.
func (c *client) timelineNames(ctx context.Context, cluster string) (names []string, _ error) {
	for after := ""; ; {
		name, err := c.nextTimeline(ctx, cluster, after)
		if err != nil {
			return nil, err
		}
		if name == "" {
			break
		}
		names = append(names, name)
		after = name + "/~"
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(clusterOf(a), clusterOf(b)), compareDescent(a, b)) })
	return names, nil
}

func (c *client) nextTimeline(ctx context.Context, cluster, after string) (string, error) {
	for name, err := range c.list(ctx, "", max(cluster, after)) {
		if err != nil || !strings.HasPrefix(name, cluster) {
			return "", err
		}
		if folder, _, nested := strings.Cut(name, "/"); nested && isTimelineName(folder) && name > after {
			return folder, nil
		}
	}
	return "", nil
}

// findLostStart adds the mark of a missing first checkpoint, so that an error can name it. A writer continues its
// first round only once that has a checkpoint. A round that none continues may never have had one, and proves no loss.
func (t *timeline) findLostStart(ctx context.Context) error {
	var previous *round
	var failed error
	err := t.walk(ctx, t.name+rounds, 0, func(seq uint64, _ string) bool {
		covered := len(t.marks) > 0 && seq >= t.marks[0].seq
		if covered && previous == nil {
			return false
		}
		r, err := t.round(ctx, seq)
		if previous != nil && (damageOf(err) != nil || err == nil && r.Previous != 0) {
			t.marks = slices.Insert(t.marks, 0, mark{previous.Seq, previous.Ended})
			return false
		}
		previous, failed = r, err
		return err == nil && !covered
	})
	return cmp.Or(err, failed)
}

func (t *timeline) first() instant { return t.marks[0].time }

// after returns the index of the first checkpoint that is later than a time.
func (t *timeline) after(at instant) int {
	return sort.Search(len(t.marks), func(i int) bool { return t.marks[i].time > at })
}

// lastRound returns the highest number of a round, or from if none is higher.
func (t *timeline) lastRound(ctx context.Context, from uint64) (uint64, error) {
	err := t.walk(ctx, t.name+rounds, from+1, func(seq uint64, _ string) bool {
		from = max(from, seq)
		return true
	})
	return from, err
}

// readTip reads the last round. If that is damaged, the last checkpoint stands in for its times.
func (t *timeline) readTip(ctx context.Context) error {
	var m mark
	if len(t.marks) > 0 {
		m = t.marks[len(t.marks)-1]
	}
	seq, err := t.lastRound(ctx, m.seq)
	t.tip = tip{stamp: stamp{Seq: seq, Began: m.time, Ended: m.time}}
	if err != nil || seq == 0 {
		return err
	}
	r, err := t.round(ctx, seq)
	if err != nil {
		return unlessDamage(err)
	}
	t.tip = tip{stamp: r.stamp, final: r.Final && !r.Sealed, sealed: r.Sealed}
	return nil
}

// newestCheckpoint passes over a few corrupt ones, and returns nil if that does not help.
func (t *timeline) newestCheckpoint(ctx context.Context) (*state, error) {
	for _, m := range slices.Backward(t.marks[max(len(t.marks)-1-maxSkipped, 0):]) {
		if s, err := t.checkpoint(ctx, m); damageOf(err) == nil {
			return s, err
		}
	}
	return nil, nil
}

func damageOf(err error) *DamageError {
	d, _ := errors.AsType[*DamageError](err)
	return d
}

func unlessDamage(err error) error {
	if damageOf(err) != nil {
		return nil
	}
	return err
}

func (s stamp) isValid() bool {
	return s.Began > never && s.Began <= s.Ended && s.Ended < latest && s.Slack >= 0 && s.Slack < latest/2
}

func (t *timeline) round(ctx context.Context, seq uint64) (*round, error) {
	name := t.name + rounds + number(seq)
	content, sum, err := t.get(ctx, name)
	if err != nil {
		return nil, err
	}
	r, entries, err := decode[round](name, content)
	if err != nil {
		return nil, err
	}
	if r.Seq != seq || !r.isValid() || r.Quiet > r.Ended {
		return nil, corrupt(name, "its number or its times are invalid")
	}
	for i := range r.Changes {
		if err := r.Changes[i].check(entries); err != nil {
			return nil, corrupt(name, "%w", err)
		}
	}
	r.sum = sum
	return r, nil
}

func (t *timeline) checkpoint(ctx context.Context, m mark) (*state, error) {
	name := t.name + checkpoints + m.name()
	content, _, err := t.get(ctx, name)
	if err != nil {
		return nil, err
	}
	s, _, err := decode[state](name, content)
	if err != nil {
		return nil, err
	}
	if (mark{s.Seq, s.Ended}) != m || !s.isValid() || s.Structures == nil {
		return nil, corrupt(name, "it does not match its name")
	}
	for key, one := range s.Structures {
		if err := one.check(nil); err != nil || key != one.ID {
			return nil, corrupt(name, "%w", cmp.Or(err, errors.New("a structure has the wrong ID")))
		}
	}
	return s, nil
}

// stateAt returns the state after the last round that ended by a time, which is not before the first checkpoint.
// It also returns until when nothing changed after that round, if a later one says so. With a *DamageError
// it returns the last state that it could reach, or nil.
func (t *timeline) stateAt(ctx context.Context, at instant) (s *state, quiet instant, err error) {
	next := t.after(at)
	var skipped error
	for i := next - 1; s == nil; i-- {
		s, err = t.checkpoint(ctx, t.marks[i])
		skipped = cmp.Or(skipped, err)
		if unlessDamage(err) != nil {
			return nil, 0, err
		}
		if err != nil && (i == 0 || next-i > maxSkipped) {
			return nil, 0, skipped
		}
	}
	last := t.marks[min(next, len(t.marks)-1)].seq
	if next == len(t.marks) {
		if last, err = t.lastRound(ctx, last); err != nil {
			return nil, 0, err
		}
	}
	for s.Seq < last && s.Ended < at {
		batch := make([]*round, min(last-s.Seq, parallelReads))
		errs := make([]error, len(batch))
		var reads sync.WaitGroup
		for i := range batch {
			reads.Go(func() { batch[i], errs[i] = t.round(ctx, s.Seq+1+uint64(i)) })
		}
		reads.Wait()
		for i, r := range batch {
			switch name := t.name + rounds + number(s.Seq+1); {
			case s.Ended == at:
				return s, 0, nil
			case errs[i] != nil:
				return s, 0, errs[i]
			case (r.Previous != s.Sum && !r.Sealed) || r.Ended <= s.Ended:
				return s, 0, corrupt(name, "it does not continue the round before")
			case r.Ended > at:
				return s, r.Quiet, nil
			case s.inline > maxReplayed:
				return s, 0, corrupt(name, "the checkpoints before it are missing")
			}
			s.apply(r)
			// Only ed47a612 continues after a seal, from new bases and a checkpoint, which the rounds cannot replace.
			if s.sealed && s.Seq < t.marks[next-1].seq {
				return s, 0, skipped
			}
			if s.sealed {
				return s, 0, nil
			}
		}
	}
	return s, 0, nil
}

// lastState returns the last state that can be read, or nil.
func (t *timeline) lastState(ctx context.Context) *state {
	s, _, _ := t.stateAt(ctx, latest)
	for i := len(t.marks) - 1; s == nil && i >= 0 && ctx.Err() == nil; i-- {
		s, _ = t.checkpoint(ctx, t.marks[i])
	}
	return s
}

// ranges returns what the timeline covers, as far as its objects can be read.
func (t *timeline) ranges(ctx context.Context, partial bool) []Range {
	s := t.lastState(ctx)
	if s == nil {
		return nil
	}
	ranges, _ := s.coverage(t.first(), partial)
	return ranges
}

// explain adds to a *DamageError the nearest moments that do not need its object.
func (t *timeline) explain(ctx context.Context, err error) error {
	d := damageOf(err)
	if d == nil {
		return err
	}
	name, isData := strings.CutPrefix(d.Object, t.name+data)
	seq, _, _ := cutNumber(d.Object[strings.LastIndex(d.Object, "/")+1:])
	// No round before the number in an object's name needs it. A later checkpoint needs no earlier round or
	// checkpoint, and once it has ceased to need a data object, no later one does.
	from, to := instant(0), latest
	if r, err := t.round(ctx, seq-1); err == nil {
		from = r.Ended
	}
	later := slices.DeleteFunc(slices.Clone(t.marks), func(m mark) bool { return m.seq < seq || t.name+checkpoints+m.name() == d.Object })
	i := sort.Search(len(later), func(i int) bool {
		if !isData {
			return true
		}
		s, err := t.checkpoint(ctx, later[i])
		return err == nil && !s.objects()[name] && !s.isUploading(name)
	})
	if i < len(later) {
		to = later[i].time
	} else if isData {
		if s, _, err := t.stateAt(ctx, latest); err == nil && !s.objects()[name] {
			to = s.Ended
		}
	}
	d.Before, d.After = nearest(t.ranges(ctx, false), from, to)
	return err
}

func (s *state) isUploading(object string) bool {
	return slices.ContainsFunc(s.Uploads, func(base string) bool { return strings.HasPrefix(object, base+"-") })
}
