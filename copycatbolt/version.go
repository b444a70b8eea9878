package copycatbolt

import (
	"context"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// Migrate brings the database to a version. It runs migrate as an [Database.Update] that also records the version,
// unless the database has that version or a later one. So every process may call it at each start, and the migration
// takes effect once in the cluster. Call it for each version in order. version must be between 1 and that of [WithVersion].
//
// From then on, programs of an older version can read, but their writes fail with ErrOldVersion. If such a program's
// copy meets a change for an Apply function, it stops with ErrUnknownChange until the program is upgraded.
//
// After a conflict with another write, all writers wait for the next attempt. The errors and limits are those of Update.
func (db *Database) Migrate(ctx context.Context, version uint64, migrate func(tx *Tx) error) error {
	if own := db.replica.options.version; version == 0 || version > own {
		return fmt.Errorf("%w: Migrate needs a version between 1 and that of WithVersion, which is %d, but got %d", copycat.ErrInvalidOptions, own, version)
	}
	if migrate == nil {
		return fmt.Errorf("%w: Migrate needs a function", copycat.ErrInvalidOptions)
	}
	u := &updater{db: db, isMigration: true, write: func(tx *Tx) error {
		if tx.Version() >= version {
			return nil
		}
		if err := migrate(tx); err != nil {
			return err
		}
		return tx.root.write(write{operation: opSetVersion, number: version})
	}}
	return u.finish(ctx)
}

// Version returns the version of the last [Database.Migrate] that has taken effect, or zero.
func (tx *Tx) Version() uint64 {
	if tx.checkOpen() != nil {
		return 0
	}
	return tx.overlay.version()
}

// storedVersion is the sequence of MetaBucket, which is the only part of that bucket that snapshots and exports have.
func storedVersion(topLevel *bolt.Bucket) uint64 {
	if b := topLevel.Bucket([]byte(MetaBucket)); b != nil {
		return b.Sequence()
	}
	return 0
}

func (o *overlay) version() uint64 {
	if o.knownVersion == nil {
		o.inFile++
		o.knownVersion = new(storedVersion(o.root.stored))
		o.inFile--
	}
	return *o.knownVersion
}

// flushVersion is flusher.flush for the version.
func (o *overlay) flushVersion() error {
	if o.version() == storedVersion(o.root.stored) {
		return nil
	}
	return o.root.stored.Bucket([]byte(MetaBucket)).SetSequence(o.version())
}

func checkVersion(program, database uint64) error {
	if program < database {
		return fmt.Errorf("%w: the database has version %d, and the program has version %d", ErrOldVersion, database, program)
	}
	return nil
}

// checkLocalVersion answers at once, also if the copy has stopped.
func (db *Database) checkLocalVersion() error {
	return db.replica.store.read(func(tx *bolt.Tx) error {
		return checkVersion(db.replica.options.version, storedVersion(tx.Cursor().Bucket()))
	})
}
