//go:build system

package procrig

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseReadsBesideAVoter runs NonVoting nodes far from the leader, beside the last release.
// Each creates a map. Then they read one beside voters of both versions, also after a voter has been killed.
func TestReleaseReadsBesideAVoter(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	t.Run("this build leads", func(t *testing.T) { readBesideAVoter(t, "", old) })
	t.Run("the release leads", func(t *testing.T) { readBesideAVoter(t, old, old) })
}

func readBesideAVoter(t *testing.T, leading, old string) {
	r := New(t, Options{SharedKey: true, DataCenters: []string{"dc1", "dc2", "dc3", "dc2", "dc3", "dc3"}, Seed: newSeed()})
	separateSites(r, 15*time.Millisecond)
	voters, readers := r.Nodes[:3], r.Nodes[3:]
	leader, oldVoter, newVoter := voters[0], voters[1], voters[2]
	leader.Binary, oldVoter.Binary, readers[2].Binary = leading, old, old
	for _, n := range readers {
		n.NonVoting = true
	}
	r.StartAll()
	r.AwaitAlive(len(r.Nodes))

	m := &risingMap{t: t}
	for _, n := range readers {
		m.name = fmt.Sprint("created by node ", n.Number)
		m.put(n)
		m.get(leader)
	}
	for _, n := range readers {
		m.get(n)
	}
	s := &Structure{ID: copycat.NamedID(m.name).String()}
	r.AwaitVoters(s, len(voters))
	r.Leader(s, r.Others(leader)...)
	m.readDuringPuts(leader, readers)
	m.readDuringPuts(readers[0], readers)

	healed := r.Fault("node %d is killed", newVoter.Number)
	newVoter.Kill()
	m.readDuringPuts(leader, readers)
	healed()
}

// risingMap has one writer at a time, whose values rise. So a get is stale if it returns less than an earlier put.
type risingMap struct {
	t       *testing.T
	name    string
	written atomic.Int64
}

func (m *risingMap) call(n *Node, put int) int {
	a, err := Call[mapAnswer](n.Process(), "map", mapRequest{Name: m.name, Put: put})
	if err != nil || a.Err != "" {
		m.t.Errorf("node %d, map %q: %v %s", n.Number, m.name, err, a.Err)
	}
	return a.Value
}

func (m *risingMap) put(n *Node) { m.written.Store(int64(m.call(n, int(m.written.Load())+1))) }

func (m *risingMap) get(n *Node) {
	written := int(m.written.Load())
	if got := m.call(n, 0); got < written {
		m.t.Errorf("node %d read %d after the put of %d had returned", n.Number, got, written)
	}
}

// readDuringPuts begins a get on each reader after each put, and does not wait for it, so that the gets overlap.
func (m *risingMap) readDuringPuts(writer *Node, readers []*Node) {
	const puts = 20
	var gets sync.WaitGroup
	for i := 0; i < puts && !m.t.Failed(); i++ {
		m.put(writer)
		for _, n := range readers {
			gets.Go(func() { m.get(n) })
		}
	}
	gets.Wait()
}
