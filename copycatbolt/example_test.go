package copycatbolt_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycatbolt"
	"github.com/copycat-replication/copycat/copycattest"
)

// This file is the program of docs/guide/bbolt.md.

var errSoldOut = errors.New("sold out")

func adjust(tx *bolt.Tx, item string, delta int) (left int, err error) {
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

func sellBefore(db *bolt.DB, item string) (left int, err error) {
	err = db.Update(func(tx *bolt.Tx) error {
		left, err = adjust(tx, item, -1)
		return err
	})
	return left, err
}

type change struct {
	Item  string
	Delta int
}

func apply(tx *bolt.Tx, c change, _ copycat.Commit) (left int, err error) {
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
		_, err := adjust(tx, "tea", 3)
		return err
	}))
	_, err = sellBefore(old, "tea")
	check(t, errors.Join(err, old.Close()))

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
