//go:build ignore

// This program wrote release-0.15.zip: a node's directory with a snapshot and a log, and two copies of a database.
// Run it in a checkout of release 0.15:
//
//	go run PATH/release-0.15.go PATH/release-0.15.zip
package main

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"log"
	"os"
	"path/filepath"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycatbolt"
)

type op struct{ Key, Value string }

// apply is applyOp of the tests.
func apply(tx *bolt.Tx, o op, _ copycat.Commit) (uint64, error) {
	items := must(tx.CreateBucketIfNotExists([]byte("items")))
	return must(items.NextSequence()), items.Put([]byte(o.Key), []byte(string(items.Get([]byte(o.Key)))+o.Value))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	ctx, dir := context.Background(), must(os.MkdirTemp("", "release"))
	plain := must(bolt.Open(filepath.Join(dir, "current.db"), 0o600, nil))
	check(plain.Update(func(tx *bolt.Tx) error {
		nested := must(must(tx.CreateBucket([]byte("imported"))).CreateBucket([]byte("nested")))
		return errors.Join(nested.SetSequence(7), nested.Put([]byte("empty"), nil), nested.Put([]byte("k"), []byte("v")))
	}))
	check(plain.Close())

	cfg := copycat.DefaultConfig()
	cfg.CopyCatDataDir, cfg.CopyCatPort, cfg.GossipPort, cfg.Profile = filepath.Join(dir, "node"), 0, 0, copycat.Local
	cfg.ClusterKey = bytes.Repeat([]byte("0123456789abcdef"), 2)
	cc := must(copycat.NewCopyCat(cfg))
	db := must(copycatbolt.Open(ctx, cc, "test", filepath.Join(dir, "current.db"), apply, copycatbolt.WithImport()))
	must(db.Propose(ctx, op{"a", "1"}))
	check(copycat.TakeSnapshot(ctx, cc, copycat.NamedID("test")))
	must(db.Propose(ctx, op{"a", "2"}))
	check(must(copycatbolt.Open(ctx, cc, "test", filepath.Join(dir, "behind.db"), apply)).Close(ctx))
	must(db.Propose(ctx, op{"a", "3"}))
	check(db.Close(ctx))
	cc.Shutdown()

	out := must(os.Create(os.Args[1]))
	archive := zip.NewWriter(out)
	check(errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), out.Close(), os.RemoveAll(dir)))
}
