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

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycatbolt"
	"github.com/copycat-replication/copycat/copycattest"
)

// This file is the program of docs/guide/bbolt.md.

var errSoldOut = errors.New("sold out")

func adjust(tx *copycatbolt.Tx, item string, delta int) (left int, err error) {
	stock, err := tx.CreateBucketIfNotExists([]byte("stock"))
	if err != nil {
		return 0, err
	}
	left, _ = strconv.Atoi(string(stock.Get([]byte(item)))) // 0 if it is missing
	if left+delta < 0 {
		return left, errSoldOut
	}
	return left + delta, stock.Put([]byte(item), []byte(strconv.Itoa(left+delta)))
}

type change struct {
	Item  string
	Delta int
}

func apply(tx *copycatbolt.Tx, c change, _ copycat.Commit) (left int, err error) {
	return adjust(tx, c.Item, c.Delta)
}

type shop = copycatbolt.DB[change, int]

func openShop(ctx context.Context, cc copycat.CopyCat, path string) (*shop, error) {
	return copycatbolt.Open(ctx, cc, "shop", path, apply, copycatbolt.WithImport())
}

func sell(ctx context.Context, db *shop, item string) (left int, err error) {
	return db.Propose(ctx, change{Item: item, Delta: -1})
}

func inStock(ctx context.Context, db *shop, item string) (count string, err error) {
	err = db.View(ctx, copycat.Linearizable, func(tx *bolt.Tx) error {
		if stock := tx.Bucket([]byte("stock")); stock != nil {
			count = string(stock.Get([]byte(item)))
		}
		return nil
	})
	return count, err
}

func countOf(tx *copycatbolt.Tx, item string) (count int) {
	if stock := tx.Bucket([]byte("stock")); stock != nil {
		count, _ = strconv.Atoi(string(stock.Get([]byte(item)))) // 0 if it is missing
	}
	return count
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
		db, err := copycatbolt.Open(ctx, c.Node(0), "shop", filepath.Join(t.TempDir(), "a.db"), apply, copycatbolt.WithChangeHandler(cache.invalidate))
		check(t, err)
		other, err := copycatbolt.Open(ctx, c.Node(0), "shop", filepath.Join(t.TempDir(), "b.db"), apply)
		check(t, err)
		for want := range 3 {
			if count, err := cache.get(ctx, db.Database, "tea"); err != nil || count != want {
				t.Errorf("the cache has %d, want %d: %v", count, want, err)
			}
			_, err = other.Propose(ctx, change{"tea", 1})
			check(t, err)
			time.Sleep(time.Second)
		}
		check(t, errors.Join(db.Close(ctx), other.Close(ctx)))
	})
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
	old, err := bolt.Open(pathOf(0), 0o600, nil)
	check(t, err)
	check(t, old.Update(func(tx *bolt.Tx) error {
		stock, err := tx.CreateBucket([]byte("stock"))
		return errors.Join(err, stock.Put([]byte("tea"), []byte("2")))
	}))
	check(t, old.Close())

	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		c.SetLatency(0, 1, 35*time.Millisecond)
		c.SetLatency(0, 2, 75*time.Millisecond)
		c.SetLatency(1, 2, 100*time.Millisecond)
		var regions []*shop
		for region := range 3 {
			db, err := openShop(ctx, c.Node(region), pathOf(region))
			check(t, err)
			defer func() { check(t, db.Close(ctx)) }()
			regions = append(regions, db)
		}
		check(t, c.Node(0).WaitHealthy(ctx))
		c.Crash(0)

		for _, want := range []int{1, 0} {
			if left, err := sell(ctx, regions[1], "tea"); err != nil || left != want {
				t.Errorf("%d are left, want %d: %v", left, want, err)
			}
		}
		if _, err := sell(ctx, regions[2], "tea"); !errors.Is(err, errSoldOut) {
			t.Errorf("the last one was sold twice: %v", err)
		}
		if count, err := inStock(ctx, regions[2], "tea"); err != nil || count != "0" {
			t.Errorf("%q are in stock: %v", count, err)
		}
	}, func(cfg *copycat.Config) { cfg.Profile = copycat.WAN })
}

func ExampleCheck() {
	err := copycatbolt.Check(apply, []change{{"tea", 2}, {"tea", -1}, {"rice", -1}, {"tea", -2}, {"rice", 5}})
	fmt.Println(err)
	// Output: <nil>
}
