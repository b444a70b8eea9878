package hashiraft_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/hashiraft"
)

// A service moves from hashicorp/raft to CopyCat with its FSM and its data.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "hashiraft")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir})
	check(err)
	defer cc.Shutdown()

	logs, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	old, err := bootstrap(newLedger(), logs, snapshots)
	check(err)
	check(old.Apply([]byte("greeting=hello"), time.Minute).Error())

	check(old.Shutdown().Error()) // the last leader, after writes have stopped

	check(hashiraft.ImportLog(ctx, cc, copycat.NamedID("ledger"), snapshots, logs, newLedger()))

	fsm := newLedger()
	group, err := hashiraft.Open(ctx, cc, copycat.NamedID("ledger"), fsm, hashiraft.RequireImport()) // on every node
	check(err)

	future := group.Apply([]byte("greeting=, world"), time.Minute)
	check(future.Error())
	go func() {
		<-group.Done()
		if err := group.Err(); !errors.Is(err, copycat.ErrClosed) {
			log.Fatal(err) // with the panic's stack
		}
	}()
	fmt.Println(future.Response(), fsm.values()["greeting"])
	check(group.Close(ctx))
	// Output: 12 hello, world
}

// bootstrap starts a one-node hashicorp/raft cluster, and waits until it leads.
func bootstrap(fsm raft.FSM, store *raft.InmemStore, snapshots raft.SnapshotStore) (*raft.Raft, error) {
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.LogOutput = "old", io.Discard
	cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLeaseTimeout = 50*time.Millisecond, 50*time.Millisecond, 50*time.Millisecond
	address, transport := raft.NewInmemTransport("")
	members := raft.Configuration{Servers: []raft.Server{{ID: cfg.LocalID, Address: address}}}
	if err := raft.BootstrapCluster(cfg, store, store, snapshots, transport, members); err != nil {
		return nil, err
	}
	r, err := raft.NewRaft(cfg, fsm, store, store, snapshots, transport)
	if err == nil {
		<-r.LeaderCh()
	}
	return r, err
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
