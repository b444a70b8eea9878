// Command writer fills a data directory for the compatibility test. The script ../generate
// builds it against old commits, so it uses only what those have.
//
//	writer begin DIR    create a structure with a snapshot
//	writer fill DIR     create, alter and delete more, and get a snapshot of the catalog
//	writer cool DIR     move the log's entries to the cold store
//	writer finish DIR   append to each structure, and print the manifest
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/wal"
)

var (
	snapshotV1 = copycat.ID{1, 1}
	snapshotV2 = copycat.ID{1, 2}
	cold       = copycat.ID{1, 3}
	recreated  = copycat.ID{1, 4}
	altered    = copycat.ID{1, 5}
	deleted    = copycat.ID{1, 6}

	names = map[copycat.ID]string{
		snapshotV1: "snapshot 1.0", snapshotV2: "snapshot 2.0", cold: "cold entries", recreated: "recreated", altered: "altered",
	}
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: writer begin|fill|cool|finish DIR")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	step, dir := os.Args[1], os.Args[2]
	if step == "cool" {
		cool(dir)
		return
	}
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, DataCenter: "Berlin", SnapshotEntries: 100, Profile: copycat.Local})
	check(err)
	defer cc.Shutdown()
	n := node{cc, ctx}
	switch step {
	case "begin":
		n.withSnapshot(snapshotV1)
	case "fill":
		n.fill()
	case "finish":
		n.finish()
	default:
		log.Fatalf("unknown step %q", step)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

type node struct {
	copycat.CopyCat
	ctx context.Context
}

// subscribe returns a subscription that has applied everything.
func (n node) subscribe(id copycat.ID) (*copycat.Subscription, *journal) {
	j := &journal{}
	sub, err := n.Subscribe(&id, j)
	check(err)
	check(sub.ReadBarrier(n.ctx))
	return sub, j
}

// propose commits changes that differ from each other and compress well.
func (n node) propose(sub *copycat.Subscription, label string, count, size int) {
	for i := range count {
		word := fmt.Appendf(nil, "%s %d;", label, i)
		_, err := sub.Propose(n.ctx, bytes.Repeat(word, size/len(word)+1)[:size])
		check(err)
	}
}

func (n node) write(id copycat.ID, label string, count, size int) {
	sub, _ := n.subscribe(id)
	n.propose(sub, label, count, size)
	check(sub.Unsubscribe(n.ctx))
}

func (n node) await(done func() bool) {
	for !done() {
		check(n.ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
}

// withSnapshot creates a structure whose snapshot has two chunks, and entries after it.
func (n node) withSnapshot(id copycat.ID) {
	sub, _ := n.subscribe(id)
	n.propose(sub, "in the snapshot", 110, 3<<10)
	n.await(func() bool { s, _ := n.DataStructureStatus(&id); return s.Snapshot > 0 })
	n.propose(sub, "after the snapshot", 10, 100)
	check(sub.Unsubscribe(n.ctx))
}

func (n node) fill() {
	n.withSnapshot(snapshotV2)
	n.write(cold, "cold", 40, 32<<10)
	n.write(cold, "several cold pieces", 1, 600<<10)
	n.write(recreated, "first incarnation", 5, 100)
	check(n.DeleteDataStructure(n.ctx, &recreated))
	check(n.CreateDataStructure(n.ctx, &recreated, copycat.WithVoters(1)))
	n.write(recreated, "second incarnation", 5, 100)
	n.write(deleted, "deleted", 5, 100)
	check(n.DeleteDataStructure(n.ctx, &deleted))

	// The catalog takes a snapshot after 4,096 commits.
	for round := byte(0); !n.catalogHasSnapshot(); round++ {
		var all sync.WaitGroup
		for i := range byte(64) {
			all.Go(func() {
				id := copycat.ID{2, round, i}
				check(n.CreateDataStructure(n.ctx, &id))
				check(n.DeleteDataStructure(n.ctx, &id))
			})
		}
		all.Wait()
	}
	n.await(func() bool { return len(n.Status().Structures) == 5 }) // the deleted replicas are gone
}

func (n node) catalogHasSnapshot() bool {
	return slices.ContainsFunc(n.Status().Structures, func(s copycat.StructureStatus) bool { return s.Catalog && s.Snapshot > 0 })
}

// cool does what a node does once its segments hold a gigabyte.
func cool(dir string) {
	l, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(dir, "wal"), HotBytes: 1})
	check(err)
	for more := true; more; {
		more, err = l.Reclaim()
		check(err)
	}
	if l.Stats().ColdEntries == 0 {
		log.Fatal("no entry moved to the cold store")
	}
	check(l.Close())
}

type manifest struct {
	NodeID, ClusterID string
	Structures        []structure
	Deleted           []copycat.ID
}

type structure struct {
	Name        string
	ID          copycat.ID
	Incarnation string
	Options     copycat.Options
	Commits     uint64
	SHA256      string // of the journal
}

func (n node) finish() {
	check(n.CreateDataStructure(n.ctx, &altered, copycat.WithPinnedDataCenters("Berlin"), copycat.WithPreferredDataCenter("Berlin")))
	check(n.AlterDataStructure(n.ctx, &altered, copycat.WithVoters(5), copycat.WithLearnersPerDataCenter(2)))
	var all []copycat.DataStructure
	n.await(func() bool { // the catalog learns of altered options later
		var err error
		all, err = n.DataStructures(n.ctx)
		check(err)
		return slices.ContainsFunc(all, func(d copycat.DataStructure) bool { return d.ID == altered && d.Options.Voters == 5 })
	})
	m := manifest{NodeID: n.Status().NodeID, ClusterID: n.Status().ClusterID, Deleted: []copycat.ID{deleted, {2, 0, 0}}}
	for _, d := range all {
		sub, j := n.subscribe(d.ID)
		n.propose(sub, "last", 3, 100)
		n.propose(sub, "empty", 1, 0)
		check(sub.Unsubscribe(n.ctx))
		m.Structures = append(m.Structures, structure{
			Name: names[d.ID], ID: d.ID, Incarnation: d.Incarnation.String(), Options: d.Options,
			Commits: j.last, SHA256: fmt.Sprintf("%x", sha256.Sum256(j.data)),
		})
	}
	out := json.NewEncoder(os.Stdout)
	out.SetIndent("", "  ")
	check(out.Encode(m))
}

// journal is a state machine that holds all changes, each after its number and length.
type journal struct {
	data []byte
	last uint64
}

func (j *journal) Apply(first uint64, changes [][]byte) []any {
	for i, c := range changes {
		j.last = first + uint64(i)
		j.data = binary.AppendUvarint(j.data, j.last)
		j.data = append(binary.AppendUvarint(j.data, uint64(len(c))), c...)
	}
	return nil
}

func (j *journal) Capture() (func(io.Writer) error, error) {
	data := j.data
	return func(w io.Writer) error { _, err := w.Write(data); return err }, nil
}

func (j *journal) Restore(from io.Reader) (err error) {
	j.data, err = io.ReadAll(from)
	return err
}
