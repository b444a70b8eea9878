//go:build system

package standby_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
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

// A standby site that is up gets a new structure's entries from the first on, so its copy lags like any other.
func TestNewStructureOnASlowLinkNeedsNoForce(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		const keys = 30
		s.put(s.open(0, "earlier"), "k", 1)
		s.settle()
		s.Degrade("a slow link", memnet.Quality{Rate: 1 << 20}, s.across)
		m, err := kv.Open[[]byte](s.within(time.Minute), s.Node(0), "large")
		s.ok(err)
		for key := range keys {
			_, err := m.Put(s.within(time.Minute), fmt.Sprint(key), incompressible(64<<10))
			s.ok(err)
		}
		time.Sleep(500 * time.Millisecond)
		s.loseA()
		if copied := max(s.largeCommits(2), s.largeCommits(3)); copied == 0 || copied >= keys {
			t.Fatalf("the standby site has %d changes, and should have a part of them", copied)
		}
		s.promote(2, copycat.PromoteOptions{})
	})
}

// The link takes 25 ms in each direction, and a probe of the standby's voter would take two more crossings.
func TestFirstWriteOfANewStructureCrossesTheLinkAtOnce(t *testing.T) {
	for name, restarted := range map[string][]int{"no outage": nil, "after the standby has restarted": {2, 3}} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 2, func(t *testing.T, s sites) {
				s.put(s.open(0, "earlier"), "k", 1)
				s.settle()
				s.restart(restarted...)
				s.settle()
				s.put(s.open(0, "new"), "k", 1)
				time.Sleep(30 * time.Millisecond)
				s.loseA()
				s.promote(2, copycat.PromoteOptions{})
				s.expect(2, "new", "k", 1)
			})
		})
	}
}
