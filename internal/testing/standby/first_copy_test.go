//go:build system

package standby_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

const firstCopyKeys = 100

// beginFirstCopy fills a map while site b is down, and starts that site. It returns the node there that gets the
// map, as soon as that has a part of it.
func (s sites) beginFirstCopy() (holder int) {
	s.t.Helper()
	s.settle()
	standby := make([]int, s.size)
	for i := range standby {
		standby[i] = s.size + i
		s.Crash(standby[i])
	}
	m, err := kv.Open[[]byte](s.within(5*time.Minute), s.Node(0), "large")
	s.ok(err)
	for key := range firstCopyKeys {
		_, err := m.Put(s.within(time.Minute), fmt.Sprint(key), incompressible(100_000))
		s.ok(err)
	}
	s.startAll(standby...)
	for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		if i := slices.IndexFunc(standby, func(node int) bool { return s.largeCommits(node) > 0 }); i >= 0 {
			return standby[i]
		}
	}
	s.t.Fatal("the standby site gets no copy")
	return 0
}

func incompressible(size int) []byte {
	bytes := make([]byte, size)
	_, _ = rand.Read(bytes) // it never fails
	return bytes
}

func (s sites) largeCommits(node int) uint64 {
	status, _ := s.Node(node).DataStructureStatus(copycat.NamedID("large"))
	return status.Commits
}

// The voter in site b is a founding one, whose replica is created when its site returns.
func TestFirstCopyOfADeferredVoterNeedsForce(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		holder := s.beginFirstCopy()
		s.loseA()
		if time.Sleep(40 * time.Second); s.largeCommits(holder) >= firstCopyKeys {
			t.Fatal("the whole copy has arrived")
		}
		s.refused(holder, copycat.PromoteOptions{}, "first copy")
		s.promote(holder, copycat.PromoteOptions{Force: true})
	})
}

func TestWaitCoversTheFirstCopyOnAnotherNode(t *testing.T) {
	twoSites(t, 3, func(t *testing.T, s sites) {
		holder := s.beginFirstCopy()
		for node := range s.size {
			s.SetLatency(node, holder, 300*time.Millisecond)
		}
		other := s.size + (holder+1)%s.size
		s.ok(s.Node(other).WaitHealthy(s.within(5 * time.Minute)))
		s.loseA()
		s.promote(other, copycat.PromoteOptions{})
		m, err := kv.Open[[]byte](s.within(time.Minute), s.Node(other), "large")
		s.ok(err)
		view, err := m.View(s.within(time.Minute))
		s.ok(err)
		if view.Len() != firstCopyKeys {
			t.Errorf("the promoted map has %d keys", view.Len())
		}
	})
}

// Its founding voter is current, although the structure has neither a base nor a change.
func TestStructureThatNobodyHasOpenedNeedsNoForce(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.settle()
		s.ok(s.Node(0).CreateDataStructure(s.within(time.Minute), copycat.NamedID("unopened")))
		s.settle()
		s.loseA()
		s.promote(2, copycat.PromoteOptions{})
		s.put(s.open(2, "unopened"), "k", 1)
	})
}
