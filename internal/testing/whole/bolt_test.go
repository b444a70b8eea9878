package whole

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycatbolt"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// boltDB's change is the unique value to append, and its result is the value's number.
type boltDB = copycatbolt.DB[int64, int64]

var boltLog, boltRegisters = []byte("log"), []byte("registers")

// boltKept is how many values the log bucket keeps.
const boltKept = 8

// appendToBolt numbers a value and deletes the oldest, in the loop that plain bbolt gets wrong. It serves as the Apply
// function, and inside Update.
func appendToBolt(tx *copycatbolt.Tx, value int64, _ copycat.Commit) (int64, error) {
	log, err := tx.CreateBucketIfNotExists(boltLog)
	if err != nil {
		return 0, err
	}
	number, err := log.NextSequence()
	if err == nil {
		err = log.Put(fmt.Appendf(nil, "%08d", number), fmt.Append(nil, value))
	}
	c, excess := log.Cursor(), log.Stats().KeyN-boltKept
	for c.First(); excess > 0 && err == nil; c.Next() {
		err, excess = c.Delete(), excess-1
	}
	return int64(number), err
}

// boltWorkload has Update and Apply write the same keys, in a real file for each machine.
func boltWorkload(w *world) (program, audit func(*client)) {
	if runtime.GOOS == "windows" {
		return func(*client) {}, nil
	}
	dir := w.t.TempDir()
	open := func(c *client, file string) func(context.Context) (*boltDB, error) {
		return func(ctx context.Context) (*boltDB, error) {
			return copycatbolt.Open(ctx, c.node(), "bolt", filepath.Join(dir, file), appendToBolt, copycatbolt.WithPlacement(c.placement()...))
		}
	}
	var rs registers
	loops := []func(*client, *boltDB){proposeToBolt, readBolt}
	if !w.on["upgrade"] { // Update would raise the feature level
		loops = append(loops, updateBolt, func(c *client, db *boltDB) { stepBoltRegisters(c, db, &rs) })
	}
	return func(c *client) { useBolt(c, open(c, fmt.Sprint(c.p.Index, ".db")), loops) }, func(c *client) {
		rs.check(c)
		inspect(c, open(c, "audit.db"), func(db *boltDB) { readBolt(c, db) })
	}
}

// useBolt is use for a handle that has a keeper of its own.
func useBolt(c *client, open func(context.Context) (*boltDB, error), loops []func(*client, *boltDB)) {
	parts := make([]*client, len(loops))
	for i := range parts {
		parts[i] = c.client(c.ctx, c.p, fmt.Sprint("bolt.", i))
		parts[i].handle = c.handle
		defer c.loops.add(parts[i])()
	}
	for c.pause(10*ms, second) {
		db, err := wait(c, "open", open)
		if is(err, copycat.ErrExistingData, copycat.ErrForeignPosition, copycatbolt.ErrCorrupt, copycatbolt.ErrFormat) {
			c.violated("refused bbolt file", "%v", err)
		}
		if db == nil {
			continue
		}
		c.handle.stopped.Store(false)
		ctx, cancel := context.WithCancel(c.ctx)
		var running sync.WaitGroup
		for i, loop := range loops {
			parts[i].ctx = ctx
			running.Go(func() {
				for parts[i].pause(200*ms, 4*second) {
					loop(parts[i], db)
				}
			})
		}
		for virtual.Sleep(ctx, second) && !c.handle.stopped.Load() {
			if c.on["reopen"] && !c.calm.Load() && c.r.IntN(20) == 0 {
				break
			}
		}
		cancel()
		running.Wait()
		_ = c.finish("close", db.Close)
	}
}

// appendOnce makes a call that appends a unique value.
func appendOnce(c *client, what string, write func(ctx context.Context, value int64) (number int64, err error)) {
	value := c.unique()
	c.increment("bolt", func() (int64, error) {
		number, err := call(c, fmt.Sprint(what, " ", value), func(ctx context.Context) (int64, error) { return write(ctx, value) })
		if errors.Is(err, copycat.ErrNoResult) {
			err = errors.Join(err, copycat.ErrOutcomeUnknown) // its number is
		}
		c.wrote(value, fmt.Sprint("bolt ", number), err)
		return number, err
	})
}

func proposeToBolt(c *client, db *boltDB) { appendOnce(c, "propose", db.Propose) }

func updateBolt(c *client, db *boltDB) {
	appendOnce(c, "update", func(ctx context.Context, value int64) (committed int64, err error) {
		err = db.Update(ctx, func(tx *copycatbolt.Tx) error {
			number, err := appendToBolt(tx, value, copycat.Commit{})
			tx.OnCommit(func() { committed += number }) // a second call would show
			return err
		})
		return committed, err
	})
}

// readBolt checks that the copy is current and equal to the others. Sometimes it compacts the file, which also verifies it.
func readBolt(c *client, db *boltDB) {
	floor, count, content := c.floor("bolt"), int64(0), fnv.New64()
	places := map[int64]string{}
	err := c.do("read", func(ctx context.Context) error {
		return db.Read(ctx, copycat.Linearizable, func(tx *copycatbolt.Tx) error {
			log := tx.Bucket(boltLog)
			if log == nil {
				return nil
			}
			count = int64(log.Sequence())
			return log.ForEach(func(key, value []byte) error {
				number, keyErr := strconv.Atoi(string(key))
				unique, valueErr := strconv.ParseInt(string(value), 10, 64)
				places[unique] = fmt.Sprint("bolt ", number)
				_, err := fmt.Fprintln(content, number, unique)
				return errors.Join(keyErr, valueErr, err)
			})
		})
	})
	if err != nil {
		return
	}
	if int64(len(places)) != min(count, boltKept) {
		c.violated("wrong keys in bolt", "after %d appends: %v", count, places)
	}
	for unique, place := range places {
		c.saw(unique, place)
	}
	agree(c, fmt.Sprint("bolt after ", count), content.Sum64())
	if c.counted("bolt", floor, count); c.r.IntN(10) == 0 {
		if err := c.do("compact", db.Compact); is(err, copycatbolt.ErrCorrupt, copycat.ErrExistingData) {
			c.violated("corrupt bbolt file", "%v", err)
		}
	}
}

// stepBoltRegisters reads with an Update that writes nothing.
func stepBoltRegisters(c *client, db *boltDB, rs *registers) {
	rs.step(c, 2, func(ctx context.Context, key string, v int64) error {
		return db.Update(ctx, func(tx *copycatbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists(boltRegisters)
			if err != nil {
				return err
			}
			return b.Put([]byte(key), fmt.Append(nil, v))
		})
	}, func(ctx context.Context, key string) (v int64, err error) {
		err = db.Update(ctx, func(tx *copycatbolt.Tx) error {
			if v = 0; tx.Bucket(boltRegisters) != nil {
				v, _ = strconv.ParseInt(string(tx.Bucket(boltRegisters).Get([]byte(key))), 10, 64) // 0 if it is missing
			}
			return nil
		})
		return v, err
	})
}
