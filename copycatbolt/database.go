package copycatbolt

import (
	"context"
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// Database is one copy of a replicated bbolt database. It is safe for concurrent use.
type Database struct {
	replica *replica
	keeper  *copycat.Keeper[*copycat.Subscription]
}

// OpenDatabase opens or creates the file at path as a copy of the structure copycat.NamedID(name), and returns when it is current.
// The first call in a cluster creates the structure. Under copycat.AllowStale, a stored copy needs no quorum.
// cc may be a result of copycat.Encrypted or copycat.Existing. ctx bounds only this call.
//
// The Database subscribes again by itself after a failed disk write, a promotion, a recovery or an undo.
// It writes its warnings to the node's logger. If any process calls [DB.Propose], all must use [Open] instead.
//
// OpenDatabase never erases data that the cluster has not had. It fails with copycat.ErrExistingData if the file has any bucket
// and is no copy, unless WithImport applies, or if another program has written to a copy. It fails with copycat.ErrForeignPosition
// for a copy of another structure or cluster. Other errors are ErrLocked, ErrCorrupt, ErrFormat, ErrUnknownChange, and
// those of copycat.SubscribeWith. If ctx ends, the error also wraps the last failure that the call was retrying.
func OpenDatabase(ctx context.Context, cc copycat.CopyCat, name, path string, opts ...Option) (*Database, error) {
	db, err := openDatabase(ctx, cc, name, path, collect(opts), nil)
	if err != nil {
		return nil, fmt.Errorf("open %s as %q: %w", path, name, err)
	}
	return db, nil
}

func openDatabase(ctx context.Context, cc copycat.CopyCat, name, path string, o options, apply applyFunc) (*Database, error) {
	if cc == nil || name == "" || path == "" {
		return nil, fmt.Errorf("%w: a node, a name and a path are required", copycat.ErrInvalidOptions)
	}
	s, err := openStore(path)
	if err != nil {
		return nil, err
	}
	s.onChange = o.onChange
	r := newReplica(cc, name, s, o, apply)
	keeper, err := r.start(ctx, cc)
	if err != nil {
		return nil, errors.Join(err, s.close(ctx))
	}
	return &Database{replica: r, keeper: keeper}, nil
}

// Read is View with a read-only [Tx], so that one function can serve both reads and writes.
// If it meets a corrupt page, the error is ErrCorrupt.
func (db *Database) Read(ctx context.Context, level copycat.ReadLevel, read func(tx *Tx) error) error {
	if read == nil {
		return fmt.Errorf("%w: Read needs a function", copycat.ErrInvalidOptions)
	}
	return db.View(ctx, level, func(stored *bolt.Tx) error {
		tx := newTx(newOverlay(stored), reading)
		defer tx.end()
		return tx.run(read)
	})
}

// View calls read in a read transaction, once the copy is as current as level requires. Changes continue meanwhile.
// As in bbolt, keys and values are valid only until read returns. The transaction also shows MetaBucket.
// Never write through tx.DB: the copy then stops with copycat.ErrExistingData.
//
// A copycat.LocalRead never waits, and works until Close. The errors are read's, and those of copycat.Subscription.Read
// and copycat.Keeper.Get.
func (db *Database) View(ctx context.Context, level copycat.ReadLevel, read func(tx *bolt.Tx) error) error {
	if read == nil {
		return fmt.Errorf("%w: View needs a function", copycat.ErrInvalidOptions)
	}
	if err := db.await(ctx, level); err != nil {
		return err
	}
	return db.replica.store.view(read)
}

// await waits until the copy is as current as level requires.
func (db *Database) await(ctx context.Context, level copycat.ReadLevel) error {
	if level == copycat.LocalRead { // the file is whole at all times
		return nil
	}
	return db.withSubscription(ctx, func(sub *copycat.Subscription) (mayRepeat bool, err error) {
		return true, sub.Read(ctx, level)
	})
}

// proposeEnvelope commits an envelope, in the session that it names.
func (db *Database) proposeEnvelope(ctx context.Context, e envelope) (o *outcome, err error) {
	err = db.withSubscription(ctx, func(sub *copycat.Subscription) (mayRepeat bool, err error) {
		if err := sub.RequireFeatureLevel(ctx, envelopeLevel); err != nil {
			return true, err
		}
		for {
			session, err := sub.Session(ctx)
			if err != nil {
				return true, err
			}
			e.setSession(session.ID())
			o, err = outcomeOf(sub.ProposeInSession(ctx, session.ID(), e))
			neverCommits := errors.Is(err, copycat.ErrNeverCommitted) || errors.Is(err, copycat.ErrProposalExpired)
			if !neverCommits || session.Err() == nil || ctx.Err() != nil {
				return neverCommits, err
			}
		}
	})
	return o, err
}

// outcomeOf takes the results of copycat.Subscription.Propose.
func outcomeOf(applied any, err error) (*outcome, error) {
	if err != nil {
		return nil, err
	}
	if o, ok := applied.(*outcome); ok {
		return o, nil
	}
	return nil, copycat.ErrNoResult
}

// withSubscription repeats a call that has failed without effect, if another subscription has taken the place of its own.
func (db *Database) withSubscription(ctx context.Context, call func(*copycat.Subscription) (mayRepeat bool, err error)) error {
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

// Position covers every write and read that has returned here. To read your writes in another process, pass it
// to copycat.AtLeast there.
func (db *Database) Position() copycat.Position { return db.replica.subscription.Load().Position() }

// Close ends the subscription, waits for a running snapshot and calls of View, and closes the file. Call it before the node's Shutdown,
// or afterwards to release the file. If ctx ends first, the file is closed in the background. Close may be called again.
func (db *Database) Close(ctx context.Context) error {
	err := db.keeper.Close(ctx)
	if err != nil { // the keeper may not have begun to unsubscribe, and the closed file would count as a failure
		_ = db.replica.subscription.Load().Unsubscribe(ctx)
	}
	return errors.Join(err, db.replica.store.close(ctx))
}
