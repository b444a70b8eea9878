package wal

import (
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/dgraph-io/badger/v4"
)

// Badger holds several memtables and the tables that it builds from them. With coldMemtable that is more
// than a small container has, so below a memory limit of smallProcess the memtables are smaller.
const (
	smallProcess  = 512 << 20
	smallMemtable = 2 << 20
)

// fitToMemory lowers Badger's memory use if the process's limit (GOMEMLIMIT) is low. Badger ends the process if the
// log of an earlier memtable does not fit into the new size, so a directory with such a log keeps the usual size.
// Badger gives that file twice its memtable's size, and removes it when it closes.
func fitToMemory(o badger.Options, limit int64) badger.Options {
	files, err := os.ReadDir(o.Dir)
	mayBeLarger := func(f fs.DirEntry) bool {
		info, err := f.Info()
		return path.Ext(f.Name()) == ".mem" && (err != nil || info.Size() != 2*smallMemtable)
	}
	if limit >= smallProcess || err != nil || slices.ContainsFunc(files, mayBeLarger) {
		return o
	}
	// The threshold must lie between a piece and a transaction, which is 15 % of a memtable.
	return o.WithMemTableSize(smallMemtable).WithValueThreshold(coldPiece + coldPiece/8)
}
