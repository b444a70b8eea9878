//go:build system

package standby_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// withSpareDown has three voters in site a and one standby. Node 2 is down, and node 3 has taken over its votes.
func withSpareDown(t *testing.T, test func(s sites, spare string)) {
	withLayout(t, "aaab", func(t *testing.T, s sites) {
		spare := s.nodeID(2)
		s.Crash(2)
		time.Sleep(writeOffTime)
		test(s, spare)
	})
}

func (s sites) votersOfMap() int {
	st, _ := s.Node(0).DataStructureStatus(copycat.NamedID("m"))
	return len(st.Voters)
}

func TestLeaveKeepsThreeVotersWhileASpareIsDown(t *testing.T) {
	withSpareDown(t, func(s sites, spare string) {
		err := s.Node(3).Leave(s.within(time.Minute))
		if _, failed := errors.AsType[*copycat.LeaveError](err); !failed || s.votersOfMap() != 3 {
			s.t.Fatalf("Leave returns %v, and the map has %d voters", err, s.votersOfMap())
		}
		left := make(chan error, 1)
		go func() { left <- s.Node(3).Leave(s.within(5 * time.Minute)) }()
		namesSpare := func(st copycat.StructureStatus) bool { return strings.Contains(st.Waits, spare) }
		s.eventually("the status names the node", time.Minute, func() bool {
			return slices.ContainsFunc(slices.Concat(s.Node(0).Status().Structures, s.Node(1).Status().Structures), namesSpare)
		})
		s.ok(s.Start(2))
		s.ok(<-left)
		s.put(s.open(0, "m"), "k", 2)
		s.Wipe(0)
		s.expect(1, "m", "k", 2)
	})
}

func TestLeaveGoesOnWithoutASpareThatIsGone(t *testing.T) {
	t.Run("removed", func(t *testing.T) {
		withSpareDown(t, func(s sites, spare string) {
			s.remove(0, spare)
			s.ok(s.Node(3).Leave(s.within(time.Minute)))
			s.expect(0, "m", "k", 1)
		})
	})
	t.Run("forgotten", func(t *testing.T) {
		withSpareDown(t, func(s sites, _ string) {
			s.ok(s.Node(3).Leave(s.within(forgottenTime)))
			s.expect(0, "m", "k", 1)
		})
	})
}

func TestLeaveDoesNotWaitForAnAbandonedSite(t *testing.T) {
	withLayout(t, "aabbb", func(t *testing.T, s sites) {
		s.Wipe(0)
		s.Wipe(1)
		time.Sleep(20 * time.Second)
		s.promote(2, copycat.PromoteOptions{})
		time.Sleep(writeOffTime)
		s.ok(s.Node(4).Leave(s.within(time.Minute)))
		s.expect(2, "m", "k", 1)
	})
}

func TestLeaveDoesNotWaitForAReplacedOrStrayNode(t *testing.T) {
	long.Only(t)
	t.Run("replaced by the node that leaves", func(t *testing.T) {
		withLayout(t, "aaa", func(t *testing.T, s sites) {
			time.Sleep(15 * time.Second) // a machine that starts together with another one is not its successor
			s.Wipe(2)
			successor := s.addTo("a")
			time.Sleep(6 * time.Minute)
			s.ok(s.Node(successor).Leave(s.within(time.Minute)))
		})
	})
	t.Run("stray", func(t *testing.T) {
		oneSite(t, 3, func(t *testing.T, s sites) {
			stray := s.addTo("typo")
			time.Sleep(3 * time.Second)
			s.Wipe(stray)
			time.Sleep(time.Minute)
			s.ok(s.Node(2).Leave(s.within(time.Minute)))
		})
	})
}
