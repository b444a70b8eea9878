package wal

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// Badger's Delete only hides a value, which stays in a memtable's log or a table until some compaction meets both.
// DropPrefix flushes the memtables, removes the tables that hold only such keys, and rewrites those that hold some.
// The value log has no records: see coldPiece.

// smallestTable is the size of the smallest tables that Badger's compactions make.
const smallestTable = 2 << 20

// findVersions returns the ranges of up to limit groups in which memtables or tables have a version of a key, deleted or
// not. For each group it looks through the index that through returns. It takes one seek for each group in the store.
func (c *badgerCold) findVersions(through func(group uint64) uint64, limit int) (found []coldRange, err error) {
	defer contain("search", &err)()
	err = c.db.View(func(txn *badger.Txn) error {
		it := txn.NewIterator(badger.IteratorOptions{AllVersions: true})
		defer it.Close()
		for it.Rewind(); it.Valid() && len(found) < limit; {
			var key [coldKeySize]byte // a corrupt one may be shorter
			copy(key[:], it.Item().Key())
			group, first := binary.BigEndian.Uint64(key[:]), binary.BigEndian.Uint64(key[8:])
			if last := through(group); last != 0 && first <= last {
				found = append(found, coldRange{group, first, last})
			}
			if group == math.MaxUint64 {
				break
			}
			it.Seek(coldKey(ColdKey{Group: group + 1}, 0))
		}
		return nil
	})
	return found, err
}

// drop removes all versions of the keys in ranges that findVersions has returned. Nothing else may be written meanwhile.
func (c *badgerCold) drop(ranges []coldRange) (err error) {
	defer contain("drop", &err)()
	var prefixes [][]byte
	var markers []ColdRecord // DropPrefix skips a prefix whose keys are all deleted
	lasts := map[uint64]uint64{}
	for _, r := range ranges {
		lasts[r.group] = r.last
		for _, b := range r.blocks() {
			prefixes, markers = append(prefixes, b.prefix()), append(markers, ColdRecord{Key: b.key})
		}
	}
	if err := c.Put(markers); err != nil {
		return err
	}
	if err := c.db.DropPrefix(prefixes...); err != nil {
		return fmt.Errorf("badger: drop: %w", err)
	}
	// DropPrefix only logs a failure in level 0.
	left, err := c.findVersions(func(group uint64) uint64 { return lasts[group] }, 1)
	if err == nil && len(left) > 0 {
		return fmt.Errorf("badger: drop: index %d of group %d is still there", left[0].first, left[0].group)
	}
	return err
}

// keyBlock stands for the keys that differ from one key only in so many of the index's last bytes.
type keyBlock struct {
	key   ColdKey
	width int
}

func (b keyBlock) last() uint64   { return b.key.Index | (1<<(8*b.width) - 1) }
func (b keyBlock) prefix() []byte { return coldKey(b.key, 0)[:16-b.width] }

// blocks covers the range with the fewest blocks that end within it. The first one may begin before the range.
func (r coldRange) blocks() (blocks []keyBlock) {
	for b := (keyBlock{ColdKey{r.group, r.first}, 8}); ; b.key.Index = b.last() + 1 {
		for b.last() > r.last {
			b.width--
		}
		if blocks = append(blocks, b); b.last() == r.last {
			return blocks
		}
	}
}

// dropCost bounds what drop writes for so many ranges: the memtables, level 0 and the level that it is merged into, and
// in each other level the tables at both ends of each range.
func (c *badgerCold) dropCost(ranges int) uint64 {
	n := c.db.Opts().MemTableSize
	for _, level := range c.db.Levels() {
		if level.Level == 0 || level.IsBaseLevel {
			n += level.Size
		} else {
			n += min(level.Size, 2*int64(ranges)*level.TargetFileSize)
		}
	}
	return uint64(n)
}

// strayTables lists the files of tables that are in no level: Badger is still writing them, or has yet to remove them.
func (c *badgerCold) strayTables() (names []string, err error) {
	defer contain("list tables", &err)()
	if names, err = (vfs.OS{}).List(c.dir); err != nil {
		return nil, err
	}
	inLevel := map[uint64]bool{}
	for _, t := range c.db.Tables() {
		inLevel[t.ID] = true
	}
	return slices.DeleteFunc(names, func(name string) bool {
		id, isTable := table.ParseFileID(name)
		return !isTable || inLevel[id]
	}), nil
}
