package driver

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
)

// What may go on beside the structures that are measured.
const (
	besideStuck     = "stuck"
	besideSnapshot  = "snapshot"
	besideSnapshots = "snapshots"
	besideBoth      = "both" // one that is stuck, and one with a snapshot
)

const (
	neighbourStructure = 99_999_990
	// lightEvery is the pause between two proposals to a structure that needs
	// no more snapshots: 1,000 a second, behind which a stuck consumer lags without end.
	lightEvery   = time.Millisecond
	lightPayload = 128
	// A snapshot is due after 64 MiB of proposals (the default), or after the
	// number of commits that the flag says.
	bulkPayload = 256 << 10
	bulkEvery   = 5 * time.Millisecond
)

// neighbour is one more structure, whose troubles the others must not feel.
type neighbour struct {
	working sync.WaitGroup
	state   []byte // the same for all snapshots: what it costs a program to write them is its own
	commits atomic.Uint64
	wanted  atomic.Int64 // snapshots that are still to be made: until then much is proposed
}

// startNeighbours starts those that -beside asks for.
func (s *settings) startNeighbours(c *cluster) error {
	switch s.beside {
	case "":
		return nil
	case besideBoth:
		return errors.Join(s.startNeighbour(c, besideStuck), s.startNeighbour(c, besideSnapshot))
	}
	return s.startNeighbour(c, s.beside)
}

// startNeighbour subscribes all nodes to one, and has the first of them propose.
func (s *settings) startNeighbour(c *cluster, trouble string) error {
	n := &neighbour{}
	c.neighbours = append(c.neighbours, n)
	switch trouble {
	case besideSnapshot:
		n.wanted.Store(1)
	case besideSnapshots:
		n.wanted.Store(math.MaxInt64)
	}
	if n.wanted.Load() > 0 {
		n.state = bytes.Repeat([]byte("state..."), int(s.besideBytes/8))
	}
	id, err := structureID(neighbourStructure + len(c.neighbours))
	if err != nil {
		return err
	}
	for i, node := range c.nodes {
		propose, commits, errs, consume, err := node.SubscribeToDataStructure(id, n.provide)
		if err != nil {
			return fmt.Errorf("neighbour: node %d: %w", i, err)
		}
		stuck := trouble == besideStuck && i == len(c.nodes)-1
		n.working.Go(func() { n.apply(c, commits, consume, stuck) })
		n.working.Go(func() { n.listen(c, errs, stuck) })
		if i == 0 {
			n.working.Go(func() { n.propose(c, propose) })
		}
	}
	return nil
}

// provide is the structure's state. Before its first commit there is none: a
// base is bounded, and goes through the log.
func (n *neighbour) provide() ([]byte, error) {
	if n.commits.Load() == 0 {
		return nil, nil
	}
	n.wanted.Add(-1)
	return n.state, nil
}

func (n *neighbour) apply(c *cluster, commits <-chan []byte, consume copycat.SnapshotConsumer, stuck bool) {
	if stuck {
		<-c.done
	}
	for payload := range commits {
		if payload != nil {
			n.commits.Add(1)
			continue
		}
		if _, err := consume(); err != nil {
			c.warn(fmt.Errorf("neighbour: load a snapshot: %w", err))
		}
	}
}

func (n *neighbour) listen(c *cluster, errs <-chan error, stuck bool) {
	for err := range errs {
		if !stuck || !errors.Is(err, copycat.ErrSlowConsumer) {
			c.warn(fmt.Errorf("neighbour: %w", err))
		}
	}
}

// propose has snapshots come due, as many as are wanted, and then goes on with little.
func (n *neighbour) propose(c *cluster, to chan<- []byte) {
	t := time.NewTicker(bulkEvery)
	defer t.Stop()
	for size := bulkPayload; ; {
		if size == bulkPayload && n.wanted.Load() <= 0 {
			size = lightPayload
			t.Reset(lightEvery)
		}
		select {
		case <-t.C:
		case <-c.done:
			return
		}
		select {
		case to <- make([]byte, size):
		case <-c.done:
			return
		}
	}
}
