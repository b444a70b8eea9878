package wal_test

import (
	"fmt"
	"log"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/wal"
)

// Two Raft groups write to one log in one batch, and find their entries again after a restart.
func Example() {
	disk := memfs.New() // a node uses vfs.OS, and Badger as the cold store
	store, err := wal.Open(wal.Options{FS: disk, Dir: "wal", Cold: wal.NewMemCold()})
	if err != nil {
		log.Fatal(err)
	}
	store.Start()

	// The log knows a group only by a number, which it never gives out twice.
	var updates []wal.Update
	for _, data := range []string{"first", "second"} {
		group, err := store.NewGroup()
		if err != nil {
			log.Fatal(err)
		}
		entry := &raftpb.Entry{Index: new(uint64(1)), Term: new(uint64(1)), Data: []byte(data)}
		updates = append(updates, wal.Update{Group: group, Entries: []*raftpb.Entry{entry}})
	}

	// Submit does not wait for the disk. The callback comes when the updates are durable.
	durable := make(chan error, 1)
	store.Submit(updates, func(err error) { durable <- err })
	if err := <-durable; err != nil {
		log.Fatal(err)
	}
	if err := store.Close(); err != nil {
		log.Fatal(err)
	}

	if store, err = wal.Open(wal.Options{FS: disk, Dir: "wal", Cold: wal.NewMemCold()}); err != nil {
		log.Fatal(err)
	}
	for _, state := range store.Groups() {
		entries, err := store.Entries(state.Group, 1, state.LastIndex+1, math.MaxUint64)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("group %d has %q at index %d\n", state.Group, entries[0].GetData(), entries[0].GetIndex())
	}
	if err := store.Close(); err != nil {
		log.Fatal(err)
	}
	// Output:
	// group 1 has "first" at index 1
	// group 2 has "second" at index 1
}
