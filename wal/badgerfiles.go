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

// checkFiles checks that the database is in place, and shares a MANIFEST that Badger has rewritten.
func (c *badgerCold) checkFiles() error {
	err := c.gate.anchor.Load().check()
	if err == nil {
		c.share()
	}
	return err
}

// share calls shareBadgerFiles, and warns once if that fails.
func (c *badgerCold) share() {
	if err := shareBadgerFiles(c.dir); err != nil && !c.shareFailed.Swap(true) {
		c.gate.logger.Warn("wal: a backup by a member of the group would miss files of the cold store", "dir", c.dir, "error", err)
	}
}

// shareBadgerFiles lets the group read the two files that Badger creates with mode 0600, if it may read the
// log's FORMAT file, whose mode reflects the umask. A backup without them loses the whole store.
func shareBadgerFiles(dir string) error {
	const groupRead = 0o040
	format, err := os.Stat(FormatFile(path.Dir(dir)))
	if err != nil || format.Mode()&groupRead == 0 {
		return ignoreNotExist(err)
	}
	for _, name := range []string{badger.ManifestFilename, badger.KeyRegistryFileName} {
		info, err := os.Lstat(path.Join(dir, name))
		if err == nil && info.Mode().IsRegular() && info.Mode()&groupRead == 0 {
			err = chmodWithin(dir, name, info.Mode()|groupRead)
		}
		if err := ignoreNotExist(err); err != nil {
			return err
		}
	}
	return nil
}

// chmodWithin follows no link out of dir: root may run a tool on another user's directory.
func chmodWithin(dir, name string, mode fs.FileMode) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	return errors.Join(root.Chmod(name, mode), root.Close())
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
