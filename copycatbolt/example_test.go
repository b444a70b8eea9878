package copycatbolt_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycatbolt"
	"github.com/copycat-replication/copycat/copycattest"
)

// This file is the program of docs/guide/bbolt.md and bbolt-running.md.

var errSoldOut = errors.New("sold out")

func open(ctx context.Context, cc copycat.CopyCat, path string) (*copycatbolt.Database, error) {
	db, err := copycatbolt.OpenDatabase(ctx, cc, "shop", path, copycatbolt.WithImport())
	if err != nil {
		return nil, err
	}
	return db, db.Update(ctx, func(tx *copycatbolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists([]byte("stock"))
		return err
	})
}

func countOf(tx *copycatbolt.Tx, item string) int {
	count, _ := strconv.Atoi(string(tx.Bucket([]byte("stock")).Get([]byte(item)))) // 0 if it is missing
	return count
}

func adjust(ctx context.Context, db *copycatbolt.Database, item string, delta int) error {
	return db.Update(ctx, func(tx *copycatbolt.Tx) error {
		left := countOf(tx, item) + delta
		if left < 0 {
			return errSoldOut
		}
		return tx.Bucket([]byte("stock")).Put([]byte(item), []byte(strconv.Itoa(left)))
	})
}

func inStock(ctx context.Context, db *copycatbolt.Database, item string) (count int, err error) {
	err = db.Read(ctx, copycat.Linearizable, func(tx *copycatbolt.Tx) error {
		count = countOf(tx, item)
		return nil
	})
	return count, err
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestShopMovesToThreeRegions(t *testing.T) {
	dir := t.TempDir()
	pathOf := func(region int) string { return filepath.Join(dir, fmt.Sprint(region, ".db")) }
	old, err := openPlain(pathOf(0))
	check(t, err)
	check(t, adjustPlain(old, "tea", 2))
	count, err := inStockPlain(old, "tea")
	check(t, errors.Join(err, old.Close()))

	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		c.SetLatency(0, 1, 35*time.Millisecond)
		c.SetLatency(0, 2, 75*time.Millisecond)
		c.SetLatency(1, 2, 100*time.Millisecond)
		var regions []*copycatbolt.Database
		for region := range 3 {
			db, err := open(ctx, c.Node(region), pathOf(region))
			check(t, err)
			defer func() { check(t, db.Close(ctx)) }()
			regions = append(regions, db)
		}
		check(t, c.Node(0).WaitHealthy(ctx))
		c.Crash(0)

		for range count {
			check(t, adjust(ctx, regions[1], "tea", -1))
		}
		if err := adjust(ctx, regions[2], "tea", -1); !errors.Is(err, errSoldOut) {
			t.Errorf("the last one was sold twice: %v", err)
		}
		if count, err := inStock(ctx, regions[2], "tea"); err != nil || count != 0 {
			t.Errorf("%d are in stock: %v", count, err)
		}
	}, func(cfg *copycat.Config) { cfg.Profile = copycat.WAN })
}

type order struct {
	Item string
}

func placeOrder(tx *copycatbolt.Tx, o order, _ copycat.Commit) (number uint64, err error) {
	orders, err := tx.CreateBucketIfNotExists([]byte("orders"))
	if err != nil {
		return 0, err
	}
	if number, err = orders.NextSequence(); err != nil {
		return 0, err
	}
	return number, orders.Put(fmt.Appendf(nil, "%012d", number), []byte(o.Item))
}

func orderTea(ctx context.Context, cc copycat.CopyCat, path string) (number uint64, err error) {
	db, err := copycatbolt.Open(ctx, cc, "shop", path, placeOrder)
	if err != nil {
		return 0, err
	}
	number, err = db.Propose(ctx, order{Item: "tea"})
	return number, errors.Join(err, db.Close(ctx))
}

func TestOrdersAreNumbered(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		for want := range uint64(2) {
			if number, err := orderTea(t.Context(), c.Node(0), filepath.Join(t.TempDir(), "shop.db")); err != nil || number != want+1 {
				t.Errorf("the order has number %d: %v", number, err)
			}
		}
	})
}

func ExampleCheck() {
	err := copycatbolt.Check(placeOrder, []order{{"tea"}, {"rice"}, {"tea"}})
	fmt.Println(err)
	// Output: <nil>
}

func openVersion1(ctx context.Context, cc copycat.CopyCat, path string) (*copycatbolt.Database, error) {
	db, err := copycatbolt.OpenDatabase(ctx, cc, "shop", path, copycatbolt.WithVersion(1))
	if err != nil {
		return nil, err
	}
	return db, db.Migrate(ctx, 1, func(tx *copycatbolt.Tx) error {
		_, err := tx.CreateBucket([]byte("stock"))
		return err
	})
}

type stockCache struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *stockCache) invalidate(changes copycatbolt.Changes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if changes.All {
		clear(c.counts)
	}
	for _, key := range changes.Keys {
		if slices.Equal(key.Bucket, []string{"stock"}) {
			delete(c.counts, key.Name)
		}
	}
}

func (c *stockCache) get(ctx context.Context, db *copycatbolt.Database, item string) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if count, cached := c.counts[item]; cached {
		return count, nil
	}
	err := db.Read(ctx, copycat.LocalRead, func(tx *copycatbolt.Tx) error {
		c.counts[item] = countOf(tx, item)
		return nil
	})
	return c.counts[item], err
}

func TestCacheFollowsTheWritesOfAnotherProcess(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		ctx, cache := t.Context(), &stockCache{counts: map[string]int{}}
		other, err := openVersion1(ctx, c.Node(0), filepath.Join(t.TempDir(), "other.db"))
		check(t, err)
		db, err := copycatbolt.OpenDatabase(ctx, c.Node(0), "shop", filepath.Join(t.TempDir(), "shop.db"), copycatbolt.WithChangeHandler(cache.invalidate))
		check(t, err)
		for want := range 3 {
			if count, err := cache.get(ctx, db, "tea"); err != nil || count != want {
				t.Errorf("the cache has %d, want %d: %v", count, want, err)
			}
			check(t, adjust(ctx, other, "tea", 1))
			time.Sleep(time.Second)
		}
		check(t, errors.Join(db.Close(ctx), other.Close(ctx)))
	})
}
