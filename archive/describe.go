package archive

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/fault"
)

// Timeline is the history of one cluster, up to a restore, a promotion or a step back of its clock.
type Timeline struct {
	// Name is also the folder of its objects. To delete a timeline that nobody writes any more, remove that folder.
	Name      string
	ClusterID string
	// Origin says in words how it began, such as "restored from cluster ID at TIME". Programs must not parse it.
	Origin string
	// Ranges can be restored, and the Gaps between them cannot. Both are in order.
	Ranges []Range
	Gaps   []Gap
	// Structures are those of the latest moment.
	Structures []Structure
	// Keys are those that some moment needs, in order.
	Keys    []Key
	Objects int
	// Bytes estimates the size of all objects.
	Bytes int64
	// Damage is nil, or a [*DamageError] for an object that was found missing or corrupt. Ranges may then overstate
	// what can be restored. Only a restore reads every object that it needs.
	Damage error
}

// Range is a period, including both ends.
type Range struct {
	From, To time.Time
}

// Gap is a period that cannot be restored.
type Gap struct {
	Range
	// Partial says that only some structures were behind. The others can be restored.
	Partial bool
}

// Structure describes an archived structure.
type Structure struct {
	ID         copycat.ID
	Name, Kind string
	// Archived is the time up to which the archive holds it. Zero means that it holds nothing of it.
	Archived time.Time
}

// Key is an encryption key that subscribers need after a restore.
type Key struct {
	ID copycat.KeyID
	// Until is the last moment that needs it, or zero if the latest one does.
	Until time.Time
}

// Describe returns the store's timelines, oldest first, or [ErrEmpty]. It lists all objects, and reads about as
// many as [Open] does before it returns.
func Describe(ctx context.Context, store Store) ([]Timeline, error) {
	if store == nil {
		return nil, fault.Config("the archive's store is nil")
	}
	all, err := (&client{store: store}).timelines(ctx)
	if err != nil {
		return nil, err
	}
	var out []Timeline
	for _, f := range families(all) {
		if err := f.readDescent(ctx); err != nil {
			return nil, err
		}
		for _, t := range f.timelines {
			d, err := t.describeBesideSweeps(ctx)
			if err != nil {
				return nil, err
			}
			d.Origin = f.origin(t)
			out = append(out, d)
		}
	}
	return out, nil
}

// describeBesideSweeps starts again if it misses an object while retention deletes the oldest checkpoint.
func (t *timeline) describeBesideSweeps(ctx context.Context) (Timeline, error) {
	const mostAttempts = 8
	for range mostAttempts {
		d, err := t.describe(ctx)
		if err != nil || d.Damage == nil {
			return d, err
		}
		if t = t.afterSweep(ctx); t == nil {
			return d, nil
		}
	}
	return Timeline{}, errors.New("retention deletes objects faster than the archive can be listed")
}

func (t *timeline) describe(ctx context.Context) (Timeline, error) {
	d := Timeline{Name: t.name, Objects: len(t.marks)}
	d.ClusterID = clusterOf(t.name)
	s, _, damage := t.stateAt(ctx, latest)
	oldest, oldestErr := t.checkpoint(ctx, t.marks[0])
	if err := cmp.Or(unlessDamage(damage), unlessDamage(oldestErr)); err != nil {
		return Timeline{}, err
	}
	needed := map[string]bool{}
	if s != nil {
		d.Ranges, d.Gaps = s.coverage(t.first(), false)
		d.Keys, d.Bytes, needed = s.keys(t.first()), s.Written, s.objects()
		for _, one := range s.sorted() {
			d.Structures = append(d.Structures, one.public(s.Began))
		}
	}
	if s != nil && oldest != nil {
		maps.Copy(needed, oldest.objects())
		if oldest.Seq > 1 { // retention has deleted what it does not refer to
			d.Bytes += oldest.size() - oldest.Written
		}
	}
	next := t.marks[0].seq + 1
	err := t.walk(ctx, t.name+rounds, 0, func(seq uint64, _ string) bool {
		if seq > next && damage == nil {
			damage = missing(t.name + rounds + number(next))
		}
		next = max(next, seq+1)
		d.Objects++
		return true
	})
	if err == nil {
		err = t.walk(ctx, t.name+data, 0, func(_ uint64, name string) bool {
			delete(needed, name)
			d.Objects++
			return true
		})
	}
	if len(needed) > 0 && damage == nil {
		damage = missing(t.name + data + slices.Min(slices.Collect(maps.Keys(needed))))
	}
	d.Damage = t.explain(ctx, cmp.Or(damage, oldestErr))
	return d, err
}

// size estimates the bytes of the objects that the state refers to.
func (s *state) size() (n int64) {
	for _, one := range s.Structures {
		if one.Base != nil {
			n += one.Base.Stored + one.logBytes()
		}
	}
	return n
}

// keys returns those that the moments from first on need.
func (s *state) keys(first instant) (keys []Key) {
	until := map[copycat.KeyID]instant{}
	for key, last := range s.Retired {
		if last > first {
			until[key] = last
		}
	}
	for _, one := range s.Structures {
		for _, key := range one.Keys {
			until[key] = 0
		}
	}
	for _, key := range slices.Sorted(maps.Keys(until)) {
		keys = append(keys, Key{key, until[key].time()})
	}
	return keys
}
