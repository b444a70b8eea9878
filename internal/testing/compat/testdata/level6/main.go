// Command level6 fills a data directory with what feature level 6 stores, writes a backup, and prints the
// contents. The script ../generate builds it against a release.
//
//	level6 DIR BACKUP
//
// Each structure exists twice: once in a snapshot with later entries, and once in its log alone. The process exits
// without a shutdown.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// contents names what the directory has.
type contents struct {
	Holds  map[string]map[string]bool // by log and consumer: whether a full log waits for the consumer
	Stores []string                   // each has the idempotency keys "long" and "short", named after their windows
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: level6 DIR BACKUP")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cc := must(copycat.NewCopyCatContext(ctx, &copycat.Config{
		CopyCatDataDir: os.Args[1], Hostname: "127.0.0.1", DataCenter: "Berlin", Profile: copycat.Local,
	}))
	c := contents{Holds: make(map[string]map[string]bool)}
	for suffix, snapshot := range map[string]bool{" in a snapshot": true, " in the log": false} {
		fillLog(ctx, cc, "default"+suffix, eventlog.Retention{}, snapshot)
		c.Holds["default"+suffix] = map[string]bool{"slow": true, "overtaken": false}
		fillLog(ctx, cc, "chosen"+suffix, eventlog.Retention{MaxBytes: eventlog.DefaultMaxBytes}, snapshot)
		c.Holds["chosen"+suffix] = map[string]bool{"slow": false, "overtaken": false}
		fillStore(ctx, cc, "store"+suffix, snapshot)
		c.Stores = append(c.Stores, "store"+suffix)
	}

	backup := must(os.Create(os.Args[2]))
	must(copycat.Backup(ctx, cc, backup, copycat.BackupOptions{}))
	check(backup.Close())
	check(json.NewEncoder(os.Stdout).Encode(c))
}

// fillLog makes a log whose consumer "overtaken" has lost events, and whose consumer "slow" has not.
func fillLog(ctx context.Context, cc copycat.CopyCat, name string, retention eventlog.Retention, snapshot bool) {
	l := must(eventlog.Open[string](ctx, cc, name, eventlog.WithRetention(eventlog.Retention{MaxBytes: 4 << 10})))
	check(l.SetOffset(ctx, "overtaken", 1))
	var last uint64
	for must(l.Status(ctx)).Oldest < 3 {
		last = must(l.Append(ctx, string(make([]byte, 100))))
	}
	check(l.SetOffset(ctx, "slow", last))
	check(l.SetRetention(ctx, retention))
	if snapshot {
		check(copycat.TakeSnapshot(ctx, cc, copycat.NamedID(name)))
	}
	must(l.Append(ctx, "last"))
}

// fillStore makes a store of one shard, with one idempotency key that lasts for decades and one without a window.
func fillStore(ctx context.Context, cc copycat.CopyCat, name string, snapshot bool) {
	for key, window := range map[string]time.Duration{"long": 49 * 365 * 24 * time.Hour, "short": 0} {
		store := must(sharded.Open[int](ctx, cc, name, sharded.WithShards(1), sharded.WithDeduplicationWindow(window)))
		must(store.Put(ctx, key, 1, sharded.WithIdempotencyKey(key)))
		if snapshot {
			check(copycat.TakeSnapshot(ctx, cc, copycat.NamedID(shardset.ShardName(name, 0))))
		}
		must(store.Put(ctx, key, 2))
		check(store.Close(ctx))
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
