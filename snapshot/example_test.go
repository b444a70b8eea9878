package snapshot_test

import (
	"errors"
	"fmt"
	"io"
	"log"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/snapshot"
)

// One node writes a snapshot. Another one receives the file as it is, and reads the state from its copy.
func Example() {
	const group = 1 // each node has its own number for a group: that of its log

	disk := memfs.New() // a node uses vfs.OS
	producer, err := snapshot.OpenStore(snapshot.Options{FS: disk, Dir: "producer"})
	check(err)
	follower, err := snapshot.OpenStore(snapshot.Options{FS: disk, Dir: "follower"})
	check(err)

	// The file is durable, and has a name, only after Commit. Its Ref goes into the Raft log.
	writer, err := producer.Create(group, snapshot.Head{Structure: id.Structure{1}, Index: 12, Term: 2, Commits: 9})
	check(err)
	_, err = io.WriteString(writer, "the user's state")
	check(err)
	ref, err := writer.Commit()
	check(err)

	// An interrupted transfer continues at the receiver's offset. Commit checks the file against the Ref.
	receiver, err := follower.Receive(group, ref)
	check(err)
	file, err := producer.Raw(group, ref, receiver.Offset())
	check(err)
	_, err = io.Copy(receiver, file)
	check(err)
	check(errors.Join(receiver.Commit(), receiver.Close(), file.Close()))

	reader, err := follower.Open(group, ref)
	check(err)
	state, err := io.ReadAll(reader)
	check(err)
	fmt.Printf("as of index %d: %s\n", reader.Head().Index, state)
	check(errors.Join(reader.Close(), follower.Close(), producer.Close()))
	// Output: as of index 12: the user's state
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
