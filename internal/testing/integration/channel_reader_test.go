//go:build system

package integration

import (
	"encoding/binary"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var countedID = copycat.NamedID("counted")

// countingCluster runs programs on channels whose state is the number of changes. Nodes after the third are NonVoting.
type countingCluster struct {
	*virtual.Cluster
	t *testing.T
}

func simulateCounting(t *testing.T, nodes int, snapshotEntries uint64, test func(countingCluster)) {
	virtual.Run(t, virtual.Options{Nodes: nodes, Configure: func(i int, cfg *copycat.Config) {
		cfg.Logger, cfg.NonVoting = slog.New(slog.DiscardHandler), i >= 3
		cfg.SnapshotEntries, cfg.SnapshotBandwidth = snapshotEntries, 256<<10
	}}, func(t *testing.T, c *virtual.Cluster) { test(countingCluster{c, t}) })
}

// countingReader counts changes. An empty change resets the count, and a count of zero has an empty snapshot.
type countingReader struct {
	stub       bool // its provider returns constant
	constant   []byte
	allowEmpty bool
	padding    int // bytes that are added to its snapshots

	propose  chan<- []byte
	errs     <-chan error
	count    atomic.Int64
	received atomic.Int64 // changes that came on the channel
	pause    atomic.Int64 // the time.Duration that the next change takes
}

func (r *countingReader) provide() ([]byte, error) {
	if r.stub || r.count.Load() == 0 {
		return r.constant, nil
	}
	return append(binary.AppendVarint(nil, r.count.Load()), make([]byte, r.padding)...), nil
}

func (c countingCluster) subscribe(node int, r *countingReader) *countingReader {
	c.t.Helper()
	provider := r.provide
	if r.allowEmpty {
		provider = copycat.AllowEmpty(provider)
	}
	propose, commits, errs, consume, err := c.Node(node).SubscribeToDataStructure(countedID, provider)
	c.check(err)
	r.propose, r.errs = propose, errs
	go func() {
		for change := range commits {
			if change == nil {
				state, _ := consume() // fails only at the end
				count, _ := binary.Varint(state)
				r.count.Store(count)
				continue
			}
			if pause := r.pause.Swap(0); pause > 0 {
				virtual.Sleep(c.t.Context(), time.Duration(pause))
			}
			if r.count.Add(1); len(change) == 0 {
				r.count.Store(0)
			}
			r.received.Add(1)
		}
	}()
	return r
}

// write proposes changes of a size, 200 in a second, so that each is a log entry.
func (r *countingReader) write(changes, size int) {
	for range changes {
		r.propose <- make([]byte, size)
		time.Sleep(5 * time.Millisecond)
	}
}

func (c countingCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c countingCluster) status(node int) copycat.StructureStatus {
	status, _ := c.Node(node).DataStructureStatus(countedID)
	return status
}

func (c countingCluster) await(limit time.Duration, what string, done func() bool) {
	c.t.Helper()
	for end := time.Now().Add(limit); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatalf("not within %s: %s", limit, what)
		}
	}
}

// checkStoredCount waits for a snapshot, and checks the state that a new subscriber gets.
func (c countingCluster) checkStoredCount(node int, want int64) {
	c.t.Helper()
	c.await(5*time.Minute, "a snapshot", func() bool { return c.status(node).Snapshot > 0 })
	late := c.subscribe(node, new(countingReader))
	if time.Sleep(5 * time.Second); late.count.Load() != want {
		c.t.Errorf("a new subscriber counts %d changes, want %d", late.count.Load(), want)
	}
}
