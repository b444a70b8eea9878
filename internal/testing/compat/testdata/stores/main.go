// Command stores writes two backups of sharded stores. The script ../generate builds it against a release.
//
//	stores DIR PREFIX
//
// PREFIX-stores.backup has the stores a (2 shards, grown to 3), b (3) and c (2). Each has the keys 0 to 19,
// with its name as their value. PREFIX-growing.backup was taken while a grew, before b and c existed.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// delayed runs first before it writes anything.
type delayed struct {
	io.Writer
	first func()
}

func (d delayed) Write(p []byte) (int, error) {
	d.first()
	return d.Writer.Write(p)
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: stores DIR PREFIX")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: os.Args[1], Hostname: "127.0.0.1", SnapshotEntries: 9, Profile: copycat.Local})
	check(err)
	fill := func(name string, shards int) *sharded.Store[string] {
		s, err := sharded.Open[string](ctx, cc, name, sharded.WithShards(shards))
		check(err)
		for i := range 20 {
			_, err := s.Put(ctx, fmt.Sprint(i), name)
			check(err)
		}
		return s
	}
	backUp := func(suffix string, first func()) {
		file, err := os.Create(os.Args[2] + suffix)
		check(err)
		_, err = copycat.Backup(ctx, cc, delayed{file, sync.OnceFunc(first)}, copycat.BackupOptions{})
		check(err)
		check(file.Close())
	}
	a := fill("a", 2)
	backUp("-growing.backup", func() { check(a.Grow(ctx, 3)) })
	fill("b", 3)
	fill("c", 2)
	backUp("-stores.backup", func() {})
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
