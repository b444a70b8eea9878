package copycattest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
)

// The node is cut off when a part of its first copy has arrived.
func TestStaleOpenRefusesACopyThatWasNeverCurrent(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 4, func(t *testing.T, c *copycattest.Simulation) {
		c.Stop(3)
		m := got(kv.Open[[]byte](t.Context(), c.Node(0), "flags"))(t)
		for range 100 {
			got(m.Put(t.Context(), "asset", make([]byte, 40<<10)))(t)
		}
		for i := range 3 {
			c.SetLatency(3, i, 150*time.Millisecond) // the first append arrives a round trip before the others
		}
		cc := c.Start(3)
		time.Sleep(5 * time.Second)
		go func() { _, _ = kv.Open[[]byte](within(t, 20*time.Second), cc, "flags") }()
		for s := (copycat.StructureStatus{}); s.Commits == 0; time.Sleep(10 * time.Millisecond) {
			s, _ = cc.DataStructureStatus(copycat.NamedID("flags"))
		}
		reopen := func() (*kv.Map[[]byte], error) {
			c.Isolate(3)
			time.Sleep(3 * time.Second)
			c.Stop(3)
			return kv.Open[[]byte](copycat.AllowStale(within(t, 5*time.Second)), c.Start(3), "flags")
		}
		_, err := reopen()
		if s, _ := c.Node(3).DataStructureStatus(copycat.NamedID("flags")); err == nil || s.Commits == 0 || s.Commits >= 100 {
			t.Fatalf("Open with %d of 100 changes: %v", s.Commits, err)
		}
		c.Heal()
		got(kv.Open[[]byte](t.Context(), c.Node(3), "flags"))(t)
		if e := got(got(reopen())(t).Get(t.Context(), "asset", copycat.LocalRead))(t); e.Revision != 100 {
			t.Errorf("the copy that was current has revision %d", e.Revision)
		}
		c.Heal()
	})
}

func TestErrorsShowTheRecordedName(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		machine := copycat.TypedMachine[int, int, int]{Apply: func(sum *int, add int, _ copycat.Commit) int { *sum += add; return *sum }}
		own := got(machine.Subscribe(t.Context(), c.Node(0), copycat.NamedID("inventory"), copycat.WithSessionTTL(time.Second)))(t)
		check(t, copycat.RecordName(c.Node(0), "inventory"))
		session := got(own.Session(t.Context()))(t)
		c.Isolate(0)
		_, proposing := own.Propose(within(t, 3*time.Second), 1)
		_, waiting := own.Session(within(t, time.Second))
		reading := own.ReadBarrier(within(t, time.Second))
		c.Heal()
		for _, err := range []error{proposing, waiting, reading, session.Err(), <-own.Errors()} {
			if strings.Count(fmt.Sprint(err), `("inventory")`) != 1 {
				t.Errorf("the error must have the name once: %v", err)
			}
		}
		if p, ok := proposing.(*copycat.ProposalError); !ok || p.Name != "inventory" { //nolint:errorlint // programs may assert the type
			t.Errorf("Propose returns a %T", proposing)
		}
	})
}

// TestDeadOwnersSessionExpiresInTime checks the bounds in docs/guide/time-and-sessions.md.
func TestDeadOwnersSessionExpiresInTime(t *testing.T) {
	long.Only(t)
	for _, ttl := range []time.Duration{2 * time.Second, 3 * time.Second} {
		for owner, election := range map[int]time.Duration{1: 0, 0: 3 * time.Second} {
			for _, idle := range []time.Duration{time.Second, 20300 * time.Millisecond} {
				t.Run(fmt.Sprint(ttl, " node ", owner, " after ", idle), func(t *testing.T) {
					copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
						open := func(node int) *lock.Lock {
							return got(lock.Open(t.Context(), c.Node(node), "l", lock.WithTTL(ttl), lock.WithPlacement(copycat.WithPreferredDataCenter("dc1"))))(t)
						}
						open(0)
						check(t, c.Node(0).WaitHealthy(t.Context()))
						time.Sleep(5 * time.Second)
						got(open(owner).Lock(t.Context()))(t)
						next := open(2)
						time.Sleep(idle)
						c.Crash(owner)
						died := time.Now()
						got(next.Lock(t.Context()))(t)
						took, bound := time.Since(died), ttl*5/4+time.Second+election
						t.Log("expired after", took)
						if took < ttl || took > bound {
							t.Errorf("the session expired after %s, want %s to %s", took, ttl, bound)
						}
					})
				})
			}
		}
	}
}
