package copycatbolt

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// importPoll is the pause between the looks for a structure that another process imports.
const importPoll = 250 * time.Millisecond

// A copy is never imported, or a wrong name or list of peers would fork the database in a program that keeps WithImport.
const copyRemedies = "; move the file away to fetch the cluster's data, or delete the key " + metaKey + " from its bucket " + MetaBucket + " to import it"

const errNoCopy existingData = "the database has buckets, and is no copy of the structure; " +
	"pass copycatbolt.WithImport to import it, or move the file away to fetch the cluster's data"

// replica connects a store with its structure, through one subscription after another.
type replica struct {
	node    copycat.CopyCat
	id      *copycat.ID
	owner   owner
	store   *store
	options options
	apply   applyFunc
	queue   claimQueue

	subscription atomic.Pointer[copycat.Subscription] // the latest
	// original is set while the file has data of its own, which only a snapshot of that origin may replace.
	original atomic.Pointer[origin]
	// superseded is set while the file is a copy of a history that the cluster has discarded.
	superseded atomic.Bool
	// lastFailure is the latest error that CopyCat retries, for an Open that runs out of time.
	lastFailure atomic.Pointer[error]
}

func newReplica(cc copycat.CopyCat, name string, s *store, o options, apply applyFunc) *replica {
	r := &replica{node: cc, id: copycat.NamedID(name), owner: owner{Cluster: cc.Status().ClusterID, Name: name}, store: s, options: o}
	r.apply = (&dispatcher{program: apply, version: o.version, queue: &r.queue}).apply
	return r
}

// start decides what the file is to the structure, and subscribes.
func (r *replica) start(ctx context.Context, cc copycat.CopyCat) (*copycat.Keeper[*copycat.Subscription], error) {
	isEmpty, err := r.inspect()
	if errors.Is(err, errNoCopy) && r.options.imports {
		err = r.importFile(ctx, cc)
	} else if err == nil {
		err = r.store.ensureDigest(ctx)
	}
	// Only an empty file may create the structure. An empty structure in place of a lost one would replace the file.
	if mayCreate := isEmpty && !r.options.imports; err == nil && !mayCreate {
		cc, err = copycat.Existing(cc)
	}
	if err != nil {
		return nil, err
	}
	keeper, err := r.keepOpen(ctx, cc)
	for awaitsImport := isEmpty && r.options.imports; awaitsImport && isAbsent(err); {
		if pace.Sleep(ctx, importPoll) == nil {
			keeper, err = r.keepOpen(ctx, cc)
		}
		if err != nil && ctx.Err() != nil {
			err = ctx.Err()
			if r.lastFailure.Load() == nil {
				return nil, fmt.Errorf("the file is empty, and no other process has imported a database: %w", err)
			}
		}
	}
	if err != nil {
		return nil, r.withLastFailure(ctx, err)
	}
	_ = copycat.RecordName(cc, r.owner.Name) // a name that is too long is not shown
	return keeper, nil
}

// withLastFailure adds to the error of a call whose context has ended what kept it waiting.
func (r *replica) withLastFailure(ctx context.Context, err error) error {
	if last := r.lastFailure.Load(); ctx.Err() != nil && last != nil && !errors.Is(err, *last) {
		return fmt.Errorf("%w; the last failure was: %w", err, *last)
	}
	return err
}

func isAbsent(err error) bool {
	return errors.Is(err, copycat.ErrUnknownStructure) || errors.Is(err, copycat.ErrDeleted)
}

// inspect returns an error unless the file is empty or a copy of the structure.
func (r *replica) inspect() (isEmpty bool, err error) {
	err = r.store.read(func(tx *bolt.Tx) error {
		stored, err := readMeta(tx)
		first, _ := tx.Cursor().First()
		switch isEmpty = first == nil; {
		case err != nil || isEmpty:
			return err
		case stored == nil:
			return errNoCopy
		case stored.Owner != r.owner:
			return fmt.Errorf("%w: the file is a copy of %q in cluster %s, and this node is in cluster %s%s",
				copycat.ErrForeignPosition, stored.Owner.Name, stored.Owner.Cluster, r.owner.Cluster, copyRemedies)
		case !stored.isFromLastCommit(tx):
			return errWrittenBeside
		}
		return nil
	})
	return isEmpty, err
}

func (r *replica) keepOpen(ctx context.Context, cc copycat.CopyCat) (*copycat.Keeper[*copycat.Subscription], error) {
	mayBeStale := copycat.IsStaleAllowed(ctx)
	return copycat.KeepOpen(ctx, cc, func(ctx context.Context, cc copycat.CopyCat) (*copycat.Subscription, error) {
		sub, err := r.subscribe(ctx, cc, mayBeStale)
		if errors.Is(err, copycat.ErrForeignPosition) { // inspect has found the same cluster and name
			r.superseded.Store(true)
			sub, err = r.subscribe(ctx, cc, mayBeStale)
		}
		mayBeStale = mayBeStale && err != nil // only at the start
		return sub, err
	})
}

// subscribe returns when the file is current, or is a stored copy and may be stale.
func (r *replica) subscribe(life context.Context, cc copycat.CopyCat, mayBeStale bool) (*copycat.Subscription, error) {
	resumeAt, err := r.storedPosition()
	if err != nil {
		return nil, err
	}
	replaces := r.superseded.Load()
	ctx, refuse := context.WithCancelCause(life)
	defer refuse(nil)
	m := newMachine(r, resumeAt, refuse)
	sub, err := copycat.SubscribeWith(ctx, cc, r.id, m, copycat.WithAllocation(r.options.placement...))
	if err != nil {
		return nil, causeOf(ctx, err)
	}
	r.subscription.Store(sub)
	go r.logErrors(sub)
	if !mayBeStale || resumeAt.IsZero() {
		err = sub.ReadBarrier(ctx)
	}
	if err == nil {
		err = m.ensureLoaded()
	}
	if err != nil {
		return nil, errors.Join(causeOf(ctx, err), sub.Unsubscribe(life)) // the next one uses the same file
	}
	if replaces {
		r.logger().Warn("the cluster has discarded the history of this copy, so its file was replaced", "old_file", r.store.path+replacedSuffix)
	}
	return sub, nil
}

// causeOf replaces the error of a call that ctx has interrupted by the reason for that.
func causeOf(ctx context.Context, err error) error {
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// storedPosition is zero if the file must be replaced.
func (r *replica) storedPosition() (p copycat.Position, err error) {
	if r.original.Load() != nil || r.superseded.Load() {
		return p, nil
	}
	stored, err := r.store.meta()
	if err != nil || stored == nil {
		return p, err
	}
	return stored.Position, nil
}

// logErrors returns when the subscription has ended.
func (r *replica) logErrors(sub *copycat.Subscription) {
	for err := range sub.Errors() {
		r.lastFailure.Store(&err)
		sub.Logger().Warn("a replicated bbolt database reports an error", "file", r.store.path, "cause", err)
	}
}

// logger discards everything until the first subscription exists.
func (r *replica) logger() *slog.Logger {
	if sub := r.subscription.Load(); sub != nil {
		return sub.Logger().With("file", r.store.path)
	}
	return slog.New(slog.DiscardHandler)
}
