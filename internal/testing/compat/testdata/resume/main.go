// Command resume fills a data directory with a specimen.Resumable, and prints the contents. The script ../generate
// builds it against a release.
//
//	resume DIR
//
// The machine, the log and the shards get a snapshot and later entries. The store gains a shard in the middle of
// its history, and the consumer stops in the middle of the log. The process exits without a shutdown.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: resume DIR")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cc, err := copycat.NewCopyCatContext(ctx, &copycat.Config{
		CopyCatDataDir: os.Args[1], Hostname: "127.0.0.1", DataCenter: "Berlin", SnapshotEntries: 12, Profile: copycat.Local,
	})
	check(err)
	set, err := specimen.OpenResumable(ctx, cc)
	check(err)
	watcher, err := set.Store.Watch(ctx, "", "")
	check(err)
	contents := specimen.ResumableContents{Start: watcher.Cursor()}
	watcher.Close()

	var labels []string
	write := func(count int) {
		for range count {
			labels = append(labels, fmt.Sprintf("%03d", len(labels)))
			check(set.Write(ctx, labels[len(labels)-1]))
		}
	}
	write(10)
	_, err = set.ConsumeBefore(ctx, labels[5])
	check(err)
	_, err = set.Store.AddShard(ctx)
	check(err)
	write(18)
	for slices.ContainsFunc(cc.Status().Structures, awaitsSnapshot) {
		check(ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
	write(3)
	_, err = set.ConsumeBefore(ctx, labels[15])
	check(err)

	contents.Unconsumed = labels[15:]
	contents.History, err = set.History(ctx, contents.Start, len(labels)*specimen.EventsPerWrite)
	check(err)
	check(set.Ledger.View(ctx, copycat.Linearizable, func(ledger specimen.Ledger) {
		contents.Ledger = ledger
		check(json.NewEncoder(os.Stdout).Encode(contents))
	}))
}

// awaitsSnapshot exempts the catalog and the shard map, which have too few changes for one.
func awaitsSnapshot(s copycat.StructureStatus) bool {
	return !s.Catalog && s.ID != *copycat.NamedID("watched") && s.Snapshot == 0
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
