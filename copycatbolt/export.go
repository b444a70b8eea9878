package copycatbolt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// Export writes the current content to a new file at path, as a plain bbolt database. Any program can open that file, and
// [WithImport] can import it into another cluster. Writes and reads continue meanwhile.
//
// After a migration, the file has an empty MetaBucket whose sequence is the version.
//
// level says how current the content must be, as for View. The file appears only when it is complete, and has the mode 0600.
// If path exists, the error is fs.ErrExist.
func (db *Database) Export(ctx context.Context, level copycat.ReadLevel, path string) error {
	if err := db.export(ctx, level, path); err != nil {
		return fmt.Errorf("export to %s: %w", path, err)
	}
	return nil
}

func (db *Database) export(ctx context.Context, level copycat.ReadLevel, path string) error {
	if _, err := os.Lstat(path); err == nil {
		return fs.ErrExist
	}
	if err := db.await(ctx, level); err != nil {
		return err
	}
	ctx, cancel := db.replica.store.whileOpen(ctx)
	defer cancel()
	exported, err := writeAndRename(path, nil, func(next *file) error {
		_, err := db.replica.store.copyContent(ctx, next)
		return err
	})
	if err != nil {
		return causeOf(ctx, err)
	}
	return errors.Join(exported.close(), syncDirectory(filepath.Dir(path)))
}

// copyContent loads a snapshot of a copy into an empty file, and returns its digest, which it has verified.
func (s *store) copyContent(ctx context.Context, target *file) (sum digest, err error) {
	err = s.scan(ctx, func(tx *bolt.Tx) error {
		stored, err := requireMeta(tx)
		if err != nil {
			return err
		}
		return streamSnapshot(ctx, origin{}, tx, func(snapshot io.Reader) error {
			l, err := newLoader(snapshot)
			if err != nil {
				return err
			}
			if sum, err = l.load(target); err == nil && sum != *stored.Digest {
				return errWrongDigest
			}
			return err
		})
	})
	return sum, err
}
