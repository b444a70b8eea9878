package copycatbolt_test

import (
	"strconv"

	bolt "go.etcd.io/bbolt"
)

// This file is the program of docs/guide/bbolt.md before its port.

func openPlain(path string) (*bolt.DB, error) {
	db, err := bolt.Open(path, 0o600, nil)
	if err != nil {
		return nil, err
	}
	return db, db.Update(func(tx *bolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists([]byte("stock"))
		return err
	})
}

func countPlain(tx *bolt.Tx, item string) int {
	count, _ := strconv.Atoi(string(tx.Bucket([]byte("stock")).Get([]byte(item)))) // 0 if it is missing
	return count
}

func adjustPlain(db *bolt.DB, item string, delta int) error {
	return db.Update(func(tx *bolt.Tx) error {
		left := countPlain(tx, item) + delta
		if left < 0 {
			return errSoldOut
		}
		return tx.Bucket([]byte("stock")).Put([]byte(item), []byte(strconv.Itoa(left)))
	})
}

func inStockPlain(db *bolt.DB, item string) (count int, err error) {
	err = db.View(func(tx *bolt.Tx) error {
		count = countPlain(tx, item)
		return nil
	})
	return count, err
}
