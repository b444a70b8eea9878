package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"

	"github.com/copycat-replication/copycat/internal/sys/errno"
	"github.com/copycat-replication/copycat/internal/vfs"
)

const (
	// coldPiece keeps values far below Badger's value threshold: its value
	// log only logs a failed sync.
	coldPiece = 256 << 10
	// coldBatch is about how many bytes go into one transaction; Badger
	// takes 15 % of a memtable.
	coldBatch    = 1 << 20
	coldMemtable = 16 << 20
	coldKeySize  = 18 // group 8, index 8, piece 2, big endian
	// closePause is after how long Close looks whether Badger lacks something: it takes less to write a memtable.
	closePause = time.Second
)

type badgerCold struct {
	db   *badger.DB
	dir  string
	gate *compactionGate
	// readOnly is why the store takes no writes and runs no compactions; nil: the gate works.
	readOnly error
	// unverified has the files of the tables that are left while readOnly is errUnverified. It belongs to the reclaimer.
	unverified []string
}

// openBadger opens the cold store that is kept in a Badger database in dir,
// on the operating system's file system. Every write is synced: with
// SyncWrites off, Sync covers only the newest memtable. A database that is damaged
// where opening it would end the process is an error.
func openBadger(dir string, logger *slog.Logger) (ColdStore, error) {
	logger = cmp.Or(logger, slog.New(slog.DiscardHandler))
	return openBehind(&compactionGate{fs: vfs.OS{}, dir: dir, logger: logger}, checkLinkedBadger)
}

// openUnverified is openBadger for a store that may have bad blocks. If it has tables, it is read-only with errUnverified.
func openUnverified(dir string, logger *slog.Logger) (ColdStore, error) {
	return openBehind(&compactionGate{fs: vfs.OS{}, dir: dir, logger: logger}, func(dir string) error {
		if files, err := os.ReadDir(dir); err != nil || slices.ContainsFunc(files, isTable) {
			return errUnverified
		}
		return checkLinkedBadger(dir)
	})
}

// openBehind opens the store that a gate is for, read-only if mayCompact fails.
func openBehind(gate *compactionGate, mayCompact func(dir string) error) (ColdStore, error) {
	dir := gate.dir
	if err := vfs.MkdirAllSync(vfs.OS{}, dir); err != nil {
		return nil, err
	}
	// Badger would say so too; but to the checks before, files that come and go are damage.
	if vfs.IsLocked(dir) {
		return nil, fmt.Errorf("badger in %s is open still: %w", dir, syscall.EAGAIN)
	}
	c, opts := &badgerCold{dir: dir, gate: gate}, badgerOptions(dir).WithLogger(badgerLogger{gate.logger, gate})
	switch err := mayCompact(dir); {
	case errors.Is(err, errUnverified):
		c.readOnly = err
	case errno.InText(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM): // the caller tries again
		return nil, fmt.Errorf("badger in %s: self-test: %w", dir, err)
	case err != nil:
		c.readOnly = fmt.Errorf("badger has not passed its self-test, so the cold store is read-only: %w", err)
		gate.logger.Error("wal: old entries stay in the segments", "dir", dir, "error", c.readOnly)
	}
	if c.readOnly != nil { // the memtables that a crash has left must not wait for a compaction of level 0
		opts = opts.WithNumCompactors(0).WithNumLevelZeroTablesStall(math.MaxInt32)
	}
	var tables []string
	err := contained("open", func() (err error) {
		if err = removeEmptyLogs(dir); err != nil {
			return err
		}
		if tables, err = checkBadger(dir); err == nil {
			c.db, err = badger.Open(fitToMemory(opts, debug.SetMemoryLimit(-1)))
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("badger in %s: %w", dir, err)
	}
	anchor, err := newBadgerAnchor(dir)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("badger in %s: %w", dir, err), c.Close())
	}
	gate.anchor.Store(anchor)
	if errors.Is(c.readOnly, errUnverified) {
		c.unverified = tables
	}
	return c, nil
}

func badgerOptions(dir string) badger.Options {
	return badger.DefaultOptions(dir).
		WithSyncWrites(true).
		WithMemTableSize(coldMemtable).
		WithNumMemtables(2).
		WithNumLevelZeroTables(2).
		WithNumLevelZeroTablesStall(6).
		WithNumCompactors(2).
		WithNumGoroutines(2).
		WithBlockCacheSize(4 << 20).
		WithIndexCacheSize(4 << 20).
		WithValueLogFileSize(16 << 20).
		WithValueThreshold(1 << 20).
		WithCompression(options.None).
		WithNumVersionsToKeep(1).
		WithDetectConflicts(false).
		WithMetricsEnabled(false).
		WithCompactL0OnClose(false)
}

func coldKey(k ColdKey, piece uint16) []byte {
	b := make([]byte, coldKeySize)
	binary.BigEndian.PutUint64(b, k.Group)
	binary.BigEndian.PutUint64(b[8:], k.Index)
	binary.BigEndian.PutUint16(b[16:], piece)
	return b
}

// Put stores each record in pieces; the first one starts with the length of
// the whole, so that a missing piece is seen.
func (c *badgerCold) Put(records []ColdRecord) (err error) {
	if c.readOnly != nil {
		return c.readOnly
	}
	defer contain("write", &err)()
	txn := c.db.NewTransaction(true)
	defer func() { txn.Discard() }()
	size := 0
	set := func(key, value []byte) error {
		if size > 0 && size+len(value) > coldBatch {
			if err := txn.Commit(); err != nil {
				return err
			}
			txn, size = c.db.NewTransaction(true), 0
		}
		err := txn.Set(key, value)
		if errors.Is(err, badger.ErrTxnTooBig) {
			if err := txn.Commit(); err != nil {
				return err
			}
			txn, size = c.db.NewTransaction(true), 0
			err = txn.Set(key, value)
		}
		size += len(key) + len(value)
		return err
	}
	for _, r := range records {
		if int64(len(r.Bytes)) > coldPiece*(1<<16-1) {
			return fmt.Errorf("badger: record of %d bytes", len(r.Bytes))
		}
		rest := r.Bytes
		for piece := 0; piece == 0 || len(rest) > 0; piece++ {
			n := min(len(rest), coldPiece)
			var value []byte
			if piece == 0 {
				value = make([]byte, 4, 4+n)
				le.PutUint32(value, uint32(len(r.Bytes)))
			}
			value = append(value, rest[:n]...)
			if err := set(coldKey(r.Key, uint16(piece)), value); err != nil {
				return fmt.Errorf("badger: write: %w", err)
			}
			rest = rest[n:]
		}
	}
	if err := txn.Commit(); err != nil {
		return fmt.Errorf("badger: write: %w", err)
	}
	return nil
}

// Get walks one group with a prefix: without one, an iterator wades through
// the tombstones of the whole database.
func (c *badgerCold) Get(group, lo, hi, maxBytes uint64) (_ [][]byte, err error) {
	defer contain("read", &err)()
	var list [][]byte
	err = c.db.View(func(txn *badger.Txn) error {
		o := badger.DefaultIteratorOptions
		o.Prefix = coldKey(ColdKey{Group: group}, 0)[:8]
		o.PrefetchValues = false // Badger would decode corrupt values in goroutines of its own
		it := txn.NewIterator(o)
		defer it.Close()
		total, missing, piece := uint64(0), 0, uint16(0)
		for it.Seek(coldKey(ColdKey{group, lo}, 0)); it.Valid(); it.Next() {
			k := it.Item().Key()
			index := lo + uint64(len(list))
			if missing > 0 {
				index--
			}
			if index >= hi || string(k) != string(coldKey(ColdKey{group, index}, piece)) {
				break
			}
			value, err := it.Item().ValueCopy(nil)
			if err != nil {
				return fmt.Errorf("badger: read group %d index %d: %w", group, index, err)
			}
			if piece > 0 {
				last := len(list) - 1
				list[last] = append(list[last], value...)
				missing -= len(value)
			} else {
				if len(value) < 4 {
					break
				}
				size := int(le.Uint32(value))
				if total += uint64(size); len(list) > 0 && total > maxBytes {
					break
				}
				rec := value[4:]
				if size > len(rec) {
					rec = append(make([]byte, 0, min(size, coldBatch)), rec...) // a rotten length must not become an allocation
				}
				list, missing = append(list, rec), size-len(rec)
			}
			if piece++; missing <= 0 {
				piece, missing = 0, 0
			}
		}
		if missing > 0 {
			list = list[:len(list)-1]
		}
		return nil
	})
	return list, err
}

// Delete removes key by key: DropPrefix would fail concurrent commits.
func (c *badgerCold) Delete(from, to ColdKey) error {
	_, _, err := c.deleteSome(from, to, math.MaxInt)
	return err
}

// deleteSome is Delete for the first keys, up to limit of them; n is how many there were. Of the last
// record, pieces may be left.
func (c *badgerCold) deleteSome(from, to ColdKey, limit int) (last ColdKey, n int, err error) {
	if c.readOnly != nil {
		return last, 0, c.readOnly
	}
	defer contain("delete", &err)()
	start, end := coldKey(from, 0), string(coldKey(to, 0))
	var prefix []byte
	if from.Group == to.Group {
		prefix = coldKey(from, 0)[:8]
	}
	for n < limit {
		keys, err := c.keys(start, end, prefix, min(4096, limit-n))
		if err != nil || len(keys) == 0 {
			return last, n, err
		}
		batch := c.db.NewWriteBatch()
		for _, k := range keys {
			if err := batch.Delete(k); err != nil {
				batch.Cancel()
				return last, n, fmt.Errorf("badger: delete: %w", err)
			}
		}
		if err := batch.Flush(); err != nil {
			return last, n, fmt.Errorf("badger: delete: %w", err)
		}
		start = append(keys[len(keys)-1], 0)
		var key [coldKeySize]byte // a rotten one may be shorter
		copy(key[:], start)
		last, n = ColdKey{binary.BigEndian.Uint64(key[:]), binary.BigEndian.Uint64(key[8:])}, n+len(keys)
	}
	return last, n, nil
}

func (c *badgerCold) keys(start []byte, end string, prefix []byte, n int) (keys [][]byte, err error) {
	err = c.db.View(func(txn *badger.Txn) error {
		o := badger.DefaultIteratorOptions
		o.PrefetchValues = false
		o.Prefix = prefix
		it := txn.NewIterator(o)
		defer it.Close()
		for it.Seek(start); it.Valid() && len(keys) < n; it.Next() {
			k := it.Item().KeyCopy(nil)
			if string(k) >= end {
				break
			}
			if string(k) >= string(start) { // else it has rotted, and would be met for ever
				keys = append(keys, k)
			}
		}
		return nil
	})
	return keys, err
}

// tableBytes is what the tables take on the disk, with what was deleted from them.
func (c *badgerCold) tableBytes() (n uint64) {
	for _, t := range c.db.Tables() {
		n += uint64(t.OnDiskSize)
	}
	return n
}

// holdsAtMost reports whether what is not deleted has so many bytes, or fewer.
func (c *badgerCold) holdsAtMost(limit uint64) (_ bool, err error) {
	defer contain("count", &err)()
	var n uint64
	err = c.db.View(func(txn *badger.Txn) error {
		it := txn.NewIterator(badger.IteratorOptions{})
		defer it.Close()
		for it.Rewind(); it.Valid() && n <= limit; it.Next() {
			n += uint64(it.Item().ValueSize())
		}
		return nil
	})
	return err == nil && n <= limit, err
}

// compact gives back the room of what was deleted. Badger would when more is written, which may be
// never. It may write all that is left once more. Nothing else may be written meanwhile.
func (c *badgerCold) compact() (err error) {
	defer contain("compact", &err)()
	// The deletions are in the memtable, which nothing flushes but the dropping of a key that is there.
	key := coldKey(endOfColdKeys, 0)
	if err := c.db.Update(func(txn *badger.Txn) error { return txn.Set(key, nil) }); err != nil {
		return err
	}
	if err := c.db.DropPrefix(key); err != nil {
		return err
	}
	return c.db.Flatten(1)
}

// Sync has nothing left to do for records: every transaction was synced. But the name of a new
// memtable's file was not.
func (c *badgerCold) Sync() error {
	if err := contained("sync", c.db.Sync); err != nil {
		return err
	}
	return syncNames(vfs.OS{}, c.dir)
}

// Close does not wait for room or descriptors, as Badger's flush and compactions do. That closes when they are
// back then, if the process lives so long; else it finds everything at the next start, as after a crash. The same
// holds for a displaced directory: closing there would remove the files of whatever took its place.
func (c *badgerCold) Close() error {
	closed := make(chan error, 1)
	go func() {
		for c.gate.displaced() != nil {
			time.Sleep(closePause)
		}
		closed <- contained("close", c.db.Close)
	}()
	for {
		select {
		case err := <-closed:
			return err
		case <-time.After(closePause):
			if err := c.gate.roomForTable(); err != nil {
				return fmt.Errorf("badger: not closed yet: %w", err)
			}
		}
	}
}

// badgerLogger passes on what matters, and leads compactions through the gate.
type badgerLogger struct {
	l    *slog.Logger
	gate *compactionGate
}

func (b badgerLogger) Errorf(f string, a ...any)   { b.l.Error(text(f, a)) }
func (b badgerLogger) Warningf(f string, a ...any) { b.l.Warn(text(f, a)) }
func (b badgerLogger) Infof(f string, a ...any)    { b.l.Debug(text(f, a)) }
func (b badgerLogger) Debugf(f string, a ...any)   { b.gate.pass(f, a) }

func text(f string, a []any) string { return "badger: " + strings.TrimSpace(fmt.Sprintf(f, a...)) }
