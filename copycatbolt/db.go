package copycatbolt

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
)

// Apply makes one change of type C to the database, and returns a result of type R. It runs on every copy, and must do the
// same on each: it may depend only on the change, on c.First and c.Time, and on the keys, values and sequences in tx.
//
// To reject the change, return an error. All that the call has written is then undone, and other changes are not affected.
// A panic rejects it too. [Check] tests a function.
//
// After a failed disk write or a restart, the function can be called again for the same change. So it must have no effect
// outside tx, except through tx.OnCommit. It must not call the DB.
type Apply[C, R any] func(tx *Tx, change C, c copycat.Commit) (R, error)

// DB is a Database with an Apply function for changes C and results R. It is safe for concurrent use.
type DB[C, R any] struct {
	*Database
	codec changeCodec[C]
}

// Open is [OpenDatabase] with an Apply function. The result has all methods of a Database too.
func Open[C, R any](ctx context.Context, cc copycat.CopyCat, name, path string, apply Apply[C, R], opts ...Option) (*DB[C, R], error) {
	db, err := open(ctx, cc, name, path, apply, opts)
	if err != nil {
		return nil, fmt.Errorf("open %s as %q: %w", path, name, err)
	}
	return db, nil
}

func open[C, R any](ctx context.Context, cc copycat.CopyCat, name, path string, apply Apply[C, R], opts []Option) (*DB[C, R], error) {
	o := collect(opts)
	if apply == nil {
		return nil, fmt.Errorf("%w: Open needs a function", copycat.ErrInvalidOptions)
	}
	codec, err := newChangeCodec[C](o.codec)
	if err != nil {
		return nil, err
	}
	database, err := openDatabase(ctx, cc, name, path, o, decodeAndApply(codec, apply))
	if err != nil {
		return nil, err
	}
	return &DB[C, R]{Database: database, codec: codec}, nil
}

// Propose commits a change, waits until the local file has it, and returns what the Apply function has returned.
// That function's error comes with ErrRejected.
//
// After copycat.ErrCodec and ErrOldVersion the change has no effect. The other errors are those of copycat.Subscription.Propose and
// copycat.Keeper.Get. After copycat.ErrNoResult or copycat.ErrOutcomeUnknown, read before you repeat the change.
func (db *DB[C, R]) Propose(ctx context.Context, change C) (result R, err error) {
	data, err := db.codec.encode(change)
	if err != nil {
		return result, err
	}
	o, err := db.propose(ctx, data)
	if err != nil {
		return result, err
	}
	return resultOf[R](o), o.rejection
}

func (db *Database) propose(ctx context.Context, data []byte) (o *outcome, err error) {
	if err := db.replica.queue.awaitExclusive(ctx); err != nil {
		return nil, fmt.Errorf("%w: wait for a migration or an update: %w", copycat.ErrNeverCommitted, err)
	}
	if err := db.checkLocalVersion(); err != nil {
		return nil, err
	}
	if version := db.replica.options.version; version > 0 || hasEnvelopeMark(data) {
		return db.proposeEnvelope(ctx, encodeChange(version, data))
	}
	err = db.withSubscription(ctx, func(sub *copycat.Subscription) (mayRepeat bool, err error) {
		o, err = outcomeOf(sub.Propose(ctx, data))
		return errors.Is(err, copycat.ErrNeverCommitted), err
	})
	return o, err
}
