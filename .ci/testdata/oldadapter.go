// Oldadapter runs the hashiraft module of release 0.11 and the present one on the present library. The old module knows
// no leaders, so it must refuse a snapshot that records a term, and accept any other.
//
// .ci/hashicorp builds it in a module whose hashiraft is the old one, and whose package present is a copy of the new one.
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log"
	"os"
	"time"

	"github.com/hashicorp/raft"

	present "example.com/app/present"
	"github.com/copycat-replication/copycat"
	old "github.com/copycat-replication/copycat/hashiraft"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: os.Args[1], Hostname: "127.0.0.1", Profile: copycat.Local, SnapshotEntries: 10})
	check(err)
	defer cc.Shutdown()

	id := copycat.NamedID("without a leader")
	group, err := present.Open(ctx, cc, id, &counter{}, present.AsCandidate("a", ""))
	check(err)
	commands := applyUntilSnapshot(cc, id, group.Apply)
	fsm := &counter{}
	_, err = old.Open(ctx, cc, id, fsm)
	check(err)
	if fsm.count != commands || !fsm.restored {
		log.Fatalf("the old module's FSM is %+v, want %d commands and a restore", *fsm, commands)
	}

	id = copycat.NamedID("with a leader")
	group, err = present.Open(ctx, cc, id, &counter{}, present.AsCandidate("a", ""))
	check(err)
	leader, err := group.Lead(ctx)
	check(err)
	applyUntilSnapshot(cc, id, leader.Apply)
	fsm = &counter{}
	if _, err = old.Open(ctx, cc, id, fsm); !errors.Is(err, copycat.ErrNewerFormat) || *fsm != (counter{}) {
		log.Fatalf("the old module's Open returned %v with the FSM %+v, want ErrNewerFormat and an untouched FSM", err, *fsm)
	}
	log.Print("refused as expected: ", err)
}

// applyUntilSnapshot applies commands until the node holds a snapshot that has one of them, and returns their number.
func applyUntilSnapshot(cc copycat.CopyCat, id *copycat.ID, apply func([]byte, time.Duration) raft.ApplyFuture) uint64 {
	before, _ := cc.DataStructureStatus(id)
	for commands, deadline := uint64(1), time.Now().Add(time.Minute); time.Now().Before(deadline); commands++ {
		check(apply([]byte("command"), time.Minute).Error())
		if status, _ := cc.DataStructureStatus(id); status.Snapshot > before.Commits {
			return commands
		}
	}
	log.Fatal("the node took no snapshot")
	return 0
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// counter is an FSM that counts its commands.
type counter struct {
	count    uint64
	restored bool
}

func (c *counter) Apply(*raft.Log) any {
	c.count++
	return nil
}

func (c *counter) Snapshot() (raft.FSMSnapshot, error) { return snapshot(c.count), nil }

func (c *counter) Restore(from io.ReadCloser) error {
	c.restored = true
	return binary.Read(from, binary.BigEndian, &c.count)
}

type snapshot uint64

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	return errors.Join(binary.Write(sink, binary.BigEndian, s), sink.Close())
}

func (snapshot) Release() {}
