package archive

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
)

// descent records where a cluster comes from. The checkpoints of a cluster that ed47a612 began to archive have none.
type descent struct {
	// Ancestors are the clusters from which it was restored, the nearest first. One that began empty has none.
	Ancestors []string `json:",omitempty"`
	// Seen has the last round that each of their timelines had when this cluster first looked.
	Seen map[string]uint64 `json:",omitempty"`
}

func (d *descent) ancestors() []string {
	if d == nil {
		return nil
	}
	return d.Ancestors
}

// family is the timelines of one cluster, in the order of their descent.
type family struct {
	cluster   string
	timelines []*timeline
	descent   *descent // after readDescent
}

// families groups timelines that are sorted as client.timelines sorts them.
func families(all []*timeline) (groups []*family) {
	for _, t := range all {
		if len(groups) == 0 || groups[len(groups)-1].cluster != clusterOf(t.name) {
			groups = append(groups, &family{cluster: clusterOf(t.name)})
		}
		f := groups[len(groups)-1]
		f.timelines = append(f.timelines, t)
	}
	return groups
}

// compareDescent orders the timelines of one cluster: by the catalog's recovery, and then by their number.
func compareDescent(a, b string) int {
	x, y := incarnationOf(a), incarnationOf(b)
	return cmp.Or(cmp.Compare(x.Recovery, y.Recovery), cmp.Compare(x.Birth, y.Birth))
}

// foundingOf returns the time in a cluster's ID.
func foundingOf(cluster string) instant {
	parsed, _ := id.ParseCluster(cluster) // an invalid one was founded before everything
	return instant(ulid.ULID(parsed).Time())
}

func (f *family) newest() *timeline { return f.timelines[len(f.timelines)-1] }

// first returns the earliest time of all its timelines.
func (f *family) first() instant {
	first := latest
	for _, t := range f.timelines {
		first = min(first, t.first())
	}
	return first
}

// readDescent takes the descent from the newest checkpoints. If they are corrupt, the cluster succeeds no other.
func (f *family) readDescent(ctx context.Context) error {
	readable := false
	for _, t := range slices.Backward(f.timelines) {
		s, err := t.newestCheckpoint(ctx)
		if err != nil {
			return err
		}
		if s == nil {
			continue
		}
		readable = true
		if f.descent = s.Descent; f.descent != nil {
			return nil
		}
	}
	if !readable {
		f.descent = new(descent)
	}
	return nil
}

// origin says for a person how one of its timelines began. The descent must have been read.
func (f *family) origin(t *timeline) string {
	founded := foundingOf(f.cluster).time().Format(time.RFC3339)
	switch i := incarnationOf(t.name); {
	case i.Birth > 1:
		return "continued after the clock stepped back"
	case i.Recovery != 0:
		return "continued after a promotion or a recovery"
	case f.descent == nil:
		return "founded or restored at " + founded
	case len(f.descent.Ancestors) == 0:
		return "founded at " + founded
	}
	return "restored from cluster " + f.descent.Ancestors[0] + " at " + founded
}

// family returns the timelines of one cluster that have a checkpoint.
func (c *client) family(ctx context.Context, cluster string) (*family, error) {
	names, err := c.timelineNames(ctx, cluster)
	if err != nil {
		return nil, err
	}
	f := &family{cluster: cluster}
	for _, name := range names {
		t, err := c.timeline(ctx, name)
		if err != nil {
			return nil, err
		}
		if len(t.marks) > 0 {
			f.timelines = append(f.timelines, t)
		}
	}
	return f, nil
}

// inherit gives a timeline without a checkpoint the descent and the Keep of the cluster's other timelines.
func (w *writer) inherit(ctx context.Context, s *state) error {
	f, err := w.client.family(ctx, w.node.Self().Cluster.String())
	if err == nil {
		err = f.readDescent(ctx)
	}
	if err != nil {
		return err
	}
	s.Descent = f.descent
	if len(f.timelines) == 0 {
		return nil
	}
	previous, err := f.newest().newestCheckpoint(ctx)
	if previous != nil {
		s.Keep = previous.Keep
	}
	return err
}

// followDescent records the ancestors, if the nodes know more of them than the timeline. A restore tells a node only
// the nearest one, whose own checkpoints have the others.
func (w *writer) followDescent(ctx context.Context) error {
	service := w.node.Archiving()
	known := service.Ancestors()
	if len(known) <= len(w.state.Descent.ancestors()) {
		return nil
	}
	d := &descent{Ancestors: slices.Clone(known), Seen: map[string]uint64{}}
	for i := 0; i < len(d.Ancestors); i++ {
		// An ancestor's folder that this cluster may not read must not stop its own archive.
		if err := d.study(ctx, w.client, i); err != nil && !isRefusal(err) {
			return err
		}
	}
	service.LearnAncestors(d.Ancestors)
	w.state.Descent = d
	w.upkeep.urgent = true
	return nil
}

// study notes how far an ancestor has written. For the last known one, it adds that one's ancestors.
func (d *descent) study(ctx context.Context, c *client, ancestor int) error {
	f, err := c.family(ctx, d.Ancestors[ancestor])
	if err != nil {
		return err
	}
	for _, t := range f.timelines {
		last, err := t.lastRound(ctx, t.marks[len(t.marks)-1].seq)
		if err != nil {
			return err
		}
		d.Seen[t.name] = last
	}
	if ancestor < len(d.Ancestors)-1 {
		return nil
	}
	if err := f.readDescent(ctx); err != nil {
		return err
	}
	d.Ancestors = append(d.Ancestors, f.descent.ancestors()...)
	d.Ancestors = d.Ancestors[:min(len(d.Ancestors), archiving.MaxAncestors)]
	return nil
}
