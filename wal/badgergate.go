package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/vfs"
)

const (
	// beforeTable is in what a compaction logs just before it makes a table's file.
	// checkGate finds out whether the linked Badger does.
	beforeTable = "LOG Compact. Added"
	// gatePause is after how long a compaction that waits looks again: room comes without a word.
	gatePause = 100 * time.Millisecond
)

// compactionGate holds Badger's compactions back while the next table could not be made, or would be
// made in another directory than the store's.
//
// They run in Badger's own goroutines, whenever it sees fit. One that gets no file for a table takes that for
// success, and removes the tables that it has read: the records are gone (v4.9.6, subcompact in levels.go, which
// defers Done(err) while err is nil). One that gets a file and no room for it ends the process. The logger is the
// only code of ours that they call.
type compactionGate struct {
	fs     vfs.FS
	dir    string
	logger *slog.Logger
	anchor atomic.Pointer[badgerAnchor] // nil until the store is open
}

// pass returns when a table can be made, if a line of the log says that one is next. None is made of no
// keys: that compaction only gives room back.
func (g *compactionGate) pass(format string, args []any) {
	if announcedKeys(format, args) == 0 {
		return
	}
	err := g.roomForTable()
	if err == nil {
		return
	}
	g.logger.Warn("wal: a compaction of the cold store waits", "dir", g.dir, "error", err)
	for ; err != nil; err = g.roomForTable() {
		time.Sleep(gatePause)
	}
}

// announcedKeys returns the number of keys in the table that a line of the log announces, or 0 for any other line.
func announcedKeys(format string, args []any) uint64 {
	if !strings.Contains(format, beforeTable) || len(args) < 2 {
		return 0
	}
	keys, _ := args[1].(uint64)
	return keys
}

// displaced returns an error if the store is known not to be in its directory.
func (g *compactionGate) displaced() error {
	if err := g.anchor.Load().check(); errors.Is(err, vfs.ErrDisplaced) {
		return err
	}
	return nil
}

// roomForTable leaves half of Badger's margin to compactions that follow the last write.
func (g *compactionGate) roomForTable() error {
	if err := g.displaced(); err != nil {
		return err
	}
	if free, err := g.fs.Free(g.dir); err == nil && free < coldMargin/2 {
		return fmt.Errorf("%w: %d bytes are free, less than %d", ErrDiskFull, free, coldMargin/2)
	}
	if err := spareForCold(0); err != nil {
		return err
	}
	// Bytes may be free, and no inode. Of a disk that fails otherwise, the writes to the store tell.
	if err := probeDirectory(g.fs, g.dir); errors.Is(err, vfs.ErrNoSpace) {
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return nil
}
