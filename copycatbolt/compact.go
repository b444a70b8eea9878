package copycatbolt

import (
	"context"
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"
)

// Compact shrinks the local file to the size of its content. It affects no other copy, and needs no quorum.
//
// It writes a new file beside the old one, so it needs disk space for the content. Reads never wait for it. Writes wait only
// while it copies the keys that were written last, or for a whole copy if over 64 MiB of key names have changed during the first.
// The space is free once the transactions that read the old file have ended.
//
// After an error or a crash, the old file is unchanged. If its content is not what was written, the error is ErrCorrupt.
func (db *Database) Compact(ctx context.Context) error {
	ctx, cancel := db.replica.store.whileOpen(ctx)
	defer cancel()
	if err := db.replica.store.shrink(ctx); err != nil {
		return fmt.Errorf("compact %s: %w", db.replica.store.path, causeOf(ctx, err))
	}
	return nil
}

const (
	// A compaction catches up beside the writer until a round has had at most fewKeys, or for maxCatchUpRounds.
	fewKeys          = 256
	maxCatchUpRounds = 8
)

var errTooManyChanges = errors.New("too many keys have changed during the copy")

func (s *store) shrink(ctx context.Context) error {
	c := &compaction{store: s}
	defer c.finish()
	err := s.replace(ctx, false, func(next *file) error { return c.fill(ctx, next) })
	if errors.Is(err, errTooManyChanges) {
		c.finish()
		c.stopsWriter = true
		err = s.replace(ctx, false, func(next *file) error { return c.fill(ctx, next) })
	}
	if err != nil {
		return err
	}
	return s.syncDirectory()
}

// compaction copies the current file, and then the keys that have changed meanwhile.
type compaction struct {
	store       *store
	stopsWriter bool // from the start
	isLocked    bool // it holds store.writing
	uncopied    *keySet
}

func (c *compaction) lock() {
	if !c.isLocked {
		c.store.writing.Lock()
		c.isLocked = true
	}
}

func (c *compaction) unlock() {
	c.isLocked = false
	c.store.writing.Unlock()
}

// finish lets the writer continue. The next compaction may have begun.
func (c *compaction) finish() {
	if c.uncopied == nil {
		return
	}
	if c.lock(); c.store.uncopied == c.uncopied {
		c.store.uncopied = nil
	}
	c.unlock()
}

// takeUncopied returns the keys that have changed since its last call. After the last call, the writer stays stopped.
func (c *compaction) takeUncopied(isLast bool) *keySet {
	c.lock()
	taken := c.uncopied
	c.uncopied = &keySet{}
	c.store.uncopied = c.uncopied
	if !isLast && !c.stopsWriter {
		c.unlock()
	}
	return taken
}

// fill returns nil with the writer stopped, and with next equal to the current file.
func (c *compaction) fill(ctx context.Context, next *file) error {
	c.takeUncopied(false)
	sum, err := c.store.copyContent(ctx, next)
	if err == nil {
		err = next.write((&meta{Digest: &sum}).write)
	}
	for round, isLast := 1, false; err == nil; round++ {
		changed := c.takeUncopied(isLast)
		if changed.all {
			return errTooManyChanges
		}
		if err = c.copyKeys(ctx, changed, next); isLast {
			break
		}
		isLast = len(changed.keys) <= fewKeys || round == maxCatchUpRounds
	}
	if err != nil {
		return err
	}
	return c.copyMeta(next)
}

// copyKeys gives the keys their present values. A key that changes again meanwhile is part of the next round.
func (c *compaction) copyKeys(ctx context.Context, changed *keySet, next *file) error {
	return c.store.read(func(tx *bolt.Tx) (err error) {
		source := newOverlay(tx)
		for keys := changed.sorted(); len(keys) > 0 && err == nil; {
			err = next.update(nil, func(target *overlay, _ *meta) error {
				for size := 0; size < restoreStep && len(keys) > 0; keys = keys[1:] {
					size += recordOverhead + copyKey(keys[0], source, target)
				}
				return ctx.Err()
			})
		}
		return err
	})
}

// copyKey returns the size of the value. If the target lacks the key's bucket, the creation of that bucket is yet to be
// copied, and all its keys with it.
func copyKey(changed changedKey, source, target *overlay) int {
	from, to := source.find(changed.bucket), target.find(changed.bucket)
	if to == nil {
		return 0
	}
	if from == nil {
		from = &node{}
	}
	if changed.name == sequenceKey {
		to.setSequence(from.sequence)
		return 0
	}
	key := []byte(changed.name)
	wanted, old := from.lookup(key), to.lookup(key)
	if bothAreBuckets := wanted.isBucket() && old.isBucket(); !bothAreBuckets {
		to.replace(key, old, wanted)
	}
	return len(wanted.value)
}

func (c *compaction) copyMeta(next *file) error {
	return c.store.read(func(tx *bolt.Tx) error {
		current, err := requireMeta(tx)
		if err != nil {
			return err
		}
		return next.update(nil, func(o *overlay, m *meta) error {
			if *m.Digest != *current.Digest {
				return errWrongDigest
			}
			*m, o.knownVersion = *current, new(storedVersion(tx.Cursor().Bucket()))
			return nil
		})
	})
}
