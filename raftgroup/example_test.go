package raftgroup_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// A host creates a group with one voter. A proposal then goes through the group's log, and comes back as a commit.
// Package internal/node does the same wiring with a real disk, the transport and gossip.
func Example() {
	disk := memfs.New()
	store, err := wal.Open(wal.Options{FS: disk, Dir: "wal", Cold: wal.NewMemCold()})
	check(err)
	store.Start()
	snapshots, err := snapshot.OpenStore(snapshot.Options{FS: disk, Dir: "snapshots"})
	check(err)

	node, alone := fixture.NodeN(1), fixture.Alone{} // a network and a directory without other nodes
	host, err := raftgroup.NewHost(raftgroup.Config{
		Node: node, Incarnation: 1, Log: store, Snapshots: snapshots, Network: alone, Directory: alone, Clock: alone,
	})
	check(err)
	host.Start()

	// A creation has two steps. Between them, the catalog of a cluster decides which of the concurrent attempts wins.
	structure := id.Structure{7}
	genesis := api.Genesis{Group: id.Group{Structure: structure}, Token: api.Token{1}, Members: map[id.Replica]id.Node{1: node}}
	check(host.Prepare(genesis))
	check(host.StartPrepared(context.Background(), genesis.Token, id.Incarnation{Birth: 2}))

	// This subscriber keeps no state, so its snapshots are empty.
	sub, err := host.Subscribe(api.SubscriptionConfig{
		Structure: structure, Provider: func() ([]byte, error) { return nil, nil }, AllowEmpty: true,
	})
	check(err)
	sub.Propose() <- []byte("hello")
	close(sub.Propose()) // unsubscribes once the proposal is delivered
	for commit := range sub.Commits() {
		if commit == nil { // a snapshot is to be loaded
			_, err := sub.Consume()
			check(err)
			continue
		}
		fmt.Printf("committed %q\n", commit)
	}

	check(errors.Join(host.Close(), snapshots.Close(), store.Close()))
	// Output: committed "hello"
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
