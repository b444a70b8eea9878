package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"github.com/dgraph-io/badger/v4"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// badgerAnchor identifies the directory of an open database, by a file that Badger holds open and
// never replaces. Badger creates and removes files by path, so it must not work on another directory.
type badgerAnchor struct {
	dir      string
	registry fs.FileInfo
}

func newBadgerAnchor(dir string) (*badgerAnchor, error) {
	name := path.Join(dir, badger.KeyRegistryFileName)
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	return &badgerAnchor{dir, info}, vfs.CheckInfo(info, name) // Windows reads the file's ID on first use
}

// check returns vfs.ErrDisplaced if the database is no longer in its directory. A nil anchor passes.
func (a *badgerAnchor) check() error {
	if a == nil {
		return nil
	}
	if err := vfs.CheckInfo(a.registry, path.Join(a.dir, badger.KeyRegistryFileName)); err != nil {
		return err
	}
	manifest := path.Join(a.dir, badger.ManifestFilename)
	_, err := os.Stat(manifest)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w", manifest, vfs.ErrDisplaced)
	}
	return err
}

func (c *badgerCold) checkAnchor() error { return c.gate.anchor.Load().check() }
