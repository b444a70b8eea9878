// Package names connects structures and nodes with their names. A [Registry] records in the catalog the
// labels of the structures that this process opens, and caches those of the replicas on this node.
// [Resolve] and [ResolveNode] read what an operator has typed.
//
// A snapshot of an early release or a recovery can make the catalog lose a label. The registry then records it again.
package names

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/sys/wakeup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// The label of a new replica may be recorded a little later, so it is read after pauses that double from
	// minPause to maxPause. All labels are compared with the catalog every maxPause.
	minPause, maxPause = time.Second, 30 * time.Second
	// pausePerReplica lengthens that round where it has many labels to read.
	pausePerReplica = 30 * time.Millisecond
	// syncTimeout bounds one comparison, and flushTimeout the last one, which delays Shutdown.
	syncTimeout, flushTimeout = 10 * time.Second, 500 * time.Millisecond
	// keepUnused is how long the label of a structure without a subscription here is kept.
	keepUnused = 10 * time.Minute
)

// Catalog is the part of catalog.Service that a Registry uses.
type Catalog interface {
	Labels(context.Context, []id.Structure) ([]catalog.Labeled, error)
	SetLabels(context.Context, []catalog.Labeled) error
	LocalLabels() ([]catalog.Labeled, uint64)
	List(context.Context) ([]catalog.Record, error)
}

// Host is the part of raftgroup.Host that a Registry uses.
type Host interface {
	GroupStatus(id.Structure) (api.GroupStatus, bool)
	Kept() []id.Group
	Statuses() iter.Seq[*api.GroupStatus]
}

// Registry is safe for concurrent use. Before Attach, only Label and OfOwnKind may be called.
type Registry struct {
	nodes atomic.Pointer[map[string]string] // names by ID; see NameNodes

	catalog Catalog
	host    Host
	added   chan struct{} // cap 1

	mu     sync.RWMutex // never held during a call, because loggers take it
	own    map[id.Structure]ownLabel
	fresh  map[id.Structure]bool          // own labels that have not been compared with the catalog
	cached map[id.Structure]catalog.Label // the catalog's, for the structures here
	stores map[id.Structure]id.Structure  // by shard, for the labels above
}

// ownLabel is a label that this process has added.
type ownLabel struct {
	catalog.Labeled
	at time.Time
}

// Attach connects the registry with its node.
func (r *Registry) Attach(c Catalog, h Host) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.catalog, r.host, r.added = c, h, make(chan struct{}, 1)
	r.own, r.fresh = make(map[id.Structure]ownLabel), make(map[id.Structure]bool)
	r.cached, r.stores = make(map[id.Structure]catalog.Label), make(map[id.Structure]id.Structure)
}

// Add has a label recorded in the background, once its structure exists. The error is catalog.ErrInvalid.
func (r *Registry) Add(label catalog.Label) error {
	l := catalog.Labeled{Structure: id.NamedStructure(label.Name), Label: label}
	if err := l.Check(); err != nil {
		return err
	}
	if g, here := r.host.GroupStatus(l.Structure); here && label.Kind != "" {
		l.Birth = g.Group.Incarnation.Birth // the next incarnation may be of another kind
	}
	r.mu.Lock()
	if before := r.own[l.Structure]; label.Kind == "" && before.Kind != "" {
		l = before.Labeled
	}
	r.own[l.Structure], r.fresh[l.Structure] = ownLabel{l, time.Now()}, true
	if !l.Parent.IsZero() {
		r.stores[l.Structure] = l.Parent
	}
	r.mu.Unlock()
	wakeup.Send(r.added)
	return nil
}

// Label returns what is known of a structure that is used or replicated here. It does not block.
func (r *Registry) Label(s id.Structure) catalog.Label {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.cached[s].Or(r.own[s].Label)
}

// OfOwnKind returns the name of a program's own structure. It is empty for a ready-made one, whose handle
// names it in errors.
func (r *Registry) OfOwnKind(s id.Structure) string {
	if l := r.Label(s); l.Kind == "" {
		return l.Name
	}
	return ""
}

// Stores maps each shard that is used or replicated here to its sharded store. It does not block.
func (r *Registry) Stores() map[id.Structure]id.Structure {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return maps.Clone(r.stores)
}

// Known returns the labels that this node has without asking another, including the empty ones.
func (r *Registry) Known() map[id.Structure]catalog.Label {
	known := r.hosted()
	local, _ := r.catalog.LocalLabels()
	for _, l := range local {
		known[l.Structure] = l.Label
	}
	for s, l := range known {
		known[s] = l.Or(r.Label(s))
	}
	return known
}

// hosted returns an empty label for each structure with a replica here.
func (r *Registry) hosted() map[id.Structure]catalog.Label {
	all := make(map[id.Structure]catalog.Label)
	for g := range r.host.Statuses() {
		if s := g.Group.Structure; s != catalog.ID && !g.Deleted {
			all[s] = catalog.Label{}
		}
	}
	return all
}

// Run keeps the catalog and the cache current until ctx ends. It then tries briefly to record the labels
// that were just added, so that a short-lived program names its structures too.
func (r *Registry) Run(ctx context.Context) {
	tick := time.NewTicker(minPause)
	defer tick.Stop()
	var due time.Time
	recent := newcomers{seen: make(map[id.Group]bool), rereads: make(map[id.Structure]reread)}
	for {
		select {
		case <-r.added:
			for _, s := range r.syncFresh(ctx) {
				recent.add(s, time.Now())
			}
		case now := <-tick.C:
			some := recent.due(r.host.Statuses(), now)
			if !now.Before(due) {
				some = r.inUse()
				due = now.Add(max(maxPause, time.Duration(len(some))*pausePerReplica))
				recent.prune(r.host.Statuses())
			}
			r.refresh(ctx, some)
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
			r.syncFresh(last)
			cancel()
			return
		}
	}
}

// syncFresh records the labels that were just added, and returns their structures.
func (r *Registry) syncFresh(ctx context.Context) []id.Structure {
	r.mu.Lock()
	fresh := r.fresh
	r.fresh = make(map[id.Structure]bool)
	r.mu.Unlock()
	structures := slices.Collect(maps.Keys(fresh))
	labels, err := r.sync(ctx, structures)
	r.mu.Lock()
	defer r.mu.Unlock()
	for s := range fresh {
		delete(r.cached, s) // it may be that of an earlier incarnation
		if _, exists := labels[s]; err != nil || !exists {
			r.fresh[s] = true
		}
	}
	return structures
}

// inUse returns the structures that are replicated or labeled here, and forgets all others.
func (r *Registry) inUse() []id.Structure {
	all := r.hosted()
	for _, g := range r.host.Kept() { // the warning about a superseded replica needs its name
		all[g.Structure] = catalog.Label{}
	}
	delete(all, catalog.ID)
	r.mu.Lock()
	defer r.mu.Unlock()
	for s := range r.own {
		all[s] = catalog.Label{}
	}
	unused := func(s id.Structure) bool { _, used := all[s]; return !used }
	maps.DeleteFunc(r.cached, func(s id.Structure, _ catalog.Label) bool { return unused(s) })
	maps.DeleteFunc(r.stores, func(s, _ id.Structure) bool { return unused(s) })
	return slices.Collect(maps.Keys(all))
}

// refresh compares the labels of some structures with the catalog, and caches them.
func (r *Registry) refresh(ctx context.Context, structures []id.Structure) {
	if len(structures) == 0 {
		return
	}
	for _, s := range structures {
		r.dropEnded(s)
	}
	labels, _ := r.sync(ctx, structures)
	if labels == nil {
		return // a later round tries again
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range structures {
		delete(r.cached, s)
		delete(r.stores, s)
		if l, exists := labels[s]; exists {
			r.cached[s] = l
		}
		if store := cmp.Or(labels[s].Parent, r.own[s].Parent); !store.IsZero() {
			r.stores[s] = store
		}
	}
}

// dropEnded forgets an own label whose incarnation has ended or is no longer used, unless it has been added again.
func (r *Registry) dropEnded(s id.Structure) {
	r.mu.RLock()
	l, isOwn := r.own[s]
	r.mu.RUnlock()
	if !isOwn {
		return
	}
	g, _ := r.host.GroupStatus(s)
	ended := l.Birth != 0 && (l.Birth < g.Group.Incarnation.Birth || l.Birth == g.Group.Incarnation.Birth && g.Deleted)
	r.mu.Lock()
	defer r.mu.Unlock()
	if (ended || g.Subscriptions == 0 && time.Since(l.at) > keepUnused) && r.own[s] == l {
		delete(r.own, s)
		delete(r.fresh, s)
	}
}

// sync returns the labels of those structures that exist, and records the own ones that the catalog lacks.
// The result is nil if the catalog could not be read.
func (r *Registry) sync(ctx context.Context, structures []id.Structure) (map[id.Structure]catalog.Label, error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	recorded, err := r.catalog.Labels(ctx, structures)
	if err != nil {
		return nil, err
	}
	labels := make(map[id.Structure]catalog.Label, len(recorded))
	var missing []catalog.Labeled
	r.mu.RLock()
	for _, l := range recorded {
		labels[l.Structure] = l.Label
		if own := r.own[l.Structure]; (own.Birth == 0 || own.Birth >= l.Birth) && own.Or(l.Label) != l.Label {
			labels[l.Structure], missing = own.Or(l.Label), append(missing, own.Labeled)
		}
	}
	r.mu.RUnlock()
	return labels, r.catalog.SetLabels(ctx, missing)
}
