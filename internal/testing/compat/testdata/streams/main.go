// Command streams writes a data directory with two structures whose providers return nothing, and prints what they
// hold. The script ../generate builds it against a release.
//
//	streams DIR
//
// "stream" has an empty snapshot, and changes after it. "polled" has no snapshot, because its only subscriber with
// state fails to answer the poll. The process exits without a shutdown, while that poll is open.
// Only releases that poll have "polled", and need the build tag polling.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
)

const snapshotEntries = 20

type contents struct {
	Snapshot uint64   // the commits in the snapshot
	Changes  []string // all, also those in the snapshot
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: streams DIR")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	cc, err := copycat.NewCopyCatContext(ctx, &copycat.Config{
		CopyCatDataDir: os.Args[1], Hostname: "127.0.0.1", DataCenter: "Berlin", SnapshotEntries: snapshotEntries, Profile: copycat.Local,
	})
	check(err)

	stream := open(ctx, cc, "stream")
	stream.write(ctx, snapshotEntries)
	await(ctx, "the empty snapshot", func() bool { return stream.snapshot() > 0 })
	stream.write(ctx, 3)
	written := map[string]contents{stream.name: {stream.snapshot(), stream.changes}}
	if polls {
		written["polled"] = leavePollOpen(ctx, open(ctx, cc, "polled"))
	}
	check(json.NewEncoder(os.Stdout).Encode(written))
}

func leavePollOpen(ctx context.Context, polled *structure) contents {
	polled.subscribe(ctx, func() ([]byte, error) { return nil, errors.New("the state cannot be encoded") })
	polled.write(ctx, snapshotEntries)
	// Each of the two empty providers answers a request of its own, and then the poll.
	await(ctx, "the poll", func() bool { return polled.emptyResults.Load() >= 4 })
	time.Sleep(time.Second) // no API shows when the answers have committed; a test checks that the fixture has one
	polled.write(ctx, 3)
	return contents{polled.snapshot(), polled.changes}
}

type structure struct {
	cc           copycat.CopyCat
	name         string
	writer       *copycat.Channels
	changes      []string
	emptyResults atomic.Int32
}

// open creates a structure with two subscribers that have no state.
func open(ctx context.Context, cc copycat.CopyCat, name string) *structure {
	s := &structure{cc: cc, name: name}
	nothing := allowEmpty(func() ([]byte, error) {
		s.emptyResults.Add(1)
		return nil, nil
	})
	s.writer = s.subscribe(ctx, nothing)
	s.subscribe(ctx, nothing)
	s.emptyResults.Store(0) // the base is no snapshot
	return s
}

func (s *structure) subscribe(ctx context.Context, provider copycat.SnapshotProvider) *copycat.Channels {
	ch, err := copycat.SubscribeToDataStructureWith(ctx, s.cc, copycat.NamedID(s.name), provider)
	check(err)
	go func() {
		for change := range ch.Commits() {
			if change == nil {
				_, err := ch.Snapshot()
				check(err)
			}
			ch.Applied()
		}
	}()
	s.propose(ctx, ch) // which shows that its session is open
	return ch
}

func (s *structure) write(ctx context.Context, count int) {
	for range count {
		s.propose(ctx, s.writer)
	}
}

func (s *structure) propose(ctx context.Context, ch *copycat.Channels) {
	change := fmt.Sprint(s.name, " ", len(s.changes)+1)
	check(ch.Propose(ctx, []byte(change)))
	s.changes = append(s.changes, change)
}

func (s *structure) snapshot() uint64 {
	status, _ := s.cc.DataStructureStatus(copycat.NamedID(s.name))
	return status.Snapshot
}

func await(ctx context.Context, what string, done func() bool) {
	for poll := time.Tick(10 * time.Millisecond); ctx.Err() == nil; {
		if <-poll; done() {
			return
		}
	}
	log.Fatal(what, ": ", ctx.Err())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
