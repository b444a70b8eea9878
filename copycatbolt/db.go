package copycatbolt

import (
	"context"
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// Apply makes one change of type C to the database, and returns a result of type R. It runs on every copy, and must do the
// same on each: it may depend only on the change, on c.First and c.Time, and on the keys, values and sequences in tx.
//
// To reject the change, return an error. All that the call has written is then undone, and other changes are not affected.
// A panic rejects it too, unless it is a memory fault or a failed check of bbolt: see ErrCorrupt.
//
// Several changes share a transaction, which is rolled back and repeated after a rejection. So the function can be called more
// than once for a change, and must have no effect outside tx, except through tx.OnCommit. It must not call the DB.
// These uses of bbolt depend on where a transaction begins and on the page layout, which differ between copies.
// [Check] looks for them:
//
//   - Next after a Put or Delete in the cursor's bucket, and Prev after any Delete there. Use Seek, or collect the keys first.
//   - Stats, Size and ID.
//
// Put may be given a nil value, or a buffer that the next call of the function reuses.
// The result and the error may hold slices from Get or a cursor, which are copied before Propose returns them.
type Apply[C, R any] func(tx *bolt.Tx, change C, c copycat.Commit) (R, error)

// DB is one copy of a replicated bbolt database, with changes C and results R. It is safe for concurrent use.
type DB[C, R any] struct {
	codec   changeCodec[C]
	replica *replica
	keeper  *copycat.Keeper[*copycat.Subscription]
}

// Open opens or creates the file at path as a copy of the structure copycat.NamedID(name), and returns when it is current.
// The first call in a cluster creates the structure. Under copycat.AllowStale, a stored copy needs no quorum.
// cc may be a result of copycat.Encrypted or copycat.Existing. ctx bounds only this call.
//
// The DB subscribes again by itself after a failed disk write, a promotion, a recovery or an undo.
// It writes its warnings to the node's logger.
//
// Open never erases data that the cluster has not had. It fails with copycat.ErrExistingData if the file has any bucket and is
// no copy, unless WithImport applies, or if another program has written to a copy. It fails with copycat.ErrForeignPosition
// for a copy of another structure or cluster. Other errors are ErrLocked, ErrCorrupt, ErrFormat, ErrUnknownChange, and
// those of copycat.SubscribeWith.
func Open[C, R any](ctx context.Context, cc copycat.CopyCat, name, path string, apply Apply[C, R], opts ...Option) (*DB[C, R], error) {
	db, err := open(ctx, cc, name, path, apply, opts)
	if err != nil {
		return nil, fmt.Errorf("open %s as %q: %w", path, name, err)
	}
	return db, nil
}

func open[C, R any](ctx context.Context, cc copycat.CopyCat, name, path string, apply Apply[C, R], opts []Option) (*DB[C, R], error) {
	o := collect(opts)
	if cc == nil || apply == nil {
		return nil, fmt.Errorf("%w: Open needs a node and a function", copycat.ErrInvalidOptions)
	}
	if name == "" || path == "" {
		return nil, fmt.Errorf("%w: Open needs a name and a path", copycat.ErrInvalidOptions)
	}
	codec, err := newChangeCodec[C](o.codec)
	if err != nil {
		return nil, err
	}
	s, err := openStore(path)
	if err != nil {
		return nil, err
	}
	r := newReplica(cc, name, s, o, decodeAndApply(codec, apply))
	keeper, err := r.start(ctx, cc)
	if err != nil {
		return nil, errors.Join(err, s.close(ctx))
	}
	return &DB[C, R]{codec: codec, replica: r, keeper: keeper}, nil
}

// Propose commits a change, waits until the local file has it, and returns what the Apply function has returned.
// That function's error comes with ErrRejected.
//
// After copycat.ErrCodec the change was not proposed. The other errors are those of copycat.Subscription.Propose and
// copycat.Keeper.Get. After copycat.ErrNoResult or copycat.ErrOutcomeUnknown, read before you repeat the change.
func (db *DB[C, R]) Propose(ctx context.Context, change C) (result R, err error) {
	data, err := db.codec.encode(change)
	if err != nil {
		return result, err
	}
	var applied any
	err = db.withSubscription(ctx, func(sub *copycat.Subscription) (mayRepeat bool, err error) {
		applied, err = sub.Propose(ctx, data)
		return errors.Is(err, copycat.ErrNeverCommitted), err
	})
	if err != nil {
		return result, err
	}
	own, ok := applied.(*outcome[R])
	if !ok {
		return result, copycat.ErrNoResult
	}
	return own.result, own.rejection
}

// View calls read in a read transaction, once the copy is as current as level requires. Changes continue meanwhile.
// As in bbolt, keys and values are valid only until read returns. The transaction also shows MetaBucket.
//
// A copycat.LocalRead never waits, and works until Close. The errors are read's, and those of copycat.Subscription.Read
// and copycat.Keeper.Get.
func (db *DB[C, R]) View(ctx context.Context, level copycat.ReadLevel, read func(tx *bolt.Tx) error) error {
	if read == nil {
		return fmt.Errorf("%w: View needs a function", copycat.ErrInvalidOptions)
	}
	if level != copycat.LocalRead { // the file is whole at all times
		err := db.withSubscription(ctx, func(sub *copycat.Subscription) (mayRepeat bool, err error) {
			return true, sub.Read(ctx, level)
		})
		if err != nil {
			return err
		}
	}
	return db.replica.store.use(func(f *file) error { return f.View(read) })
}

// withSubscription repeats a call that has failed without effect, if another subscription has taken the place of its own.
func (db *DB[C, R]) withSubscription(ctx context.Context, call func(*copycat.Subscription) (mayRepeat bool, err error)) error {
	var failed *copycat.Subscription
	var failure error
	for {
		sub, err := db.keeper.Get(ctx)
		if err != nil {
			return err
		}
		if sub == failed {
			return failure
		}
		mayRepeat, err := call(sub)
		if err == nil || !mayRepeat {
			return err
		}
		failed, failure = sub, err
	}
}

// Position covers every Propose and View that has returned here. To read your writes in another process, pass it
// to copycat.AtLeast there.
func (db *DB[C, R]) Position() copycat.Position { return db.replica.subscription.Load().Position() }

// Close ends the subscription, waits for a running snapshot and calls of View, and closes the file. Call it before the node's Shutdown,
// or afterwards to release the file. If ctx ends first, the file is closed in the background. Close may be called again.
func (db *DB[C, R]) Close(ctx context.Context) error {
	err := db.keeper.Close(ctx)
	if err != nil { // the keeper may not have begun to unsubscribe, and the closed file would count as a failure
		_ = db.replica.subscription.Load().Unsubscribe(ctx)
	}
	return errors.Join(err, db.replica.store.close(ctx))
}
