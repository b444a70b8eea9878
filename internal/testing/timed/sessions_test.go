//go:build system

package timed_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestOwnerLearnsOfTheLossFirst(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 10 * time.Second} {
		for _, leads := range []bool{false, true} {
			t.Run(fmt.Sprint(ttl, " leads=", leads), func(t *testing.T) {
				run(t, func(t *testing.T, c *cluster) {
					leader, node, other := c.roles()
					if leads {
						node = leader
					}
					owner, observer := c.subscribe(node, ttl), c.subscribe(other, 0)
					session := owner.session()
					done := session.Done()
					time.Sleep(20 * time.Second)
					c.isolate(node)
					cut := time.Now()
					<-done
					if took := time.Since(cut); took < ttl || observer.State().Expired != 0 || !errors.Is(session.Err(), api.ErrSessionEnded) {
						t.Errorf("lost after %s with %v; the observer has %+v", took, session.Err(), observer.State())
					}
					if leads { // the count starts again after the election
						c.Wait(time.Minute, "a new leader", func() bool { return c.status((node+1)%3).IsLeader || c.status((node+2)%3).IsLeader })
						cut = time.Now()
					}
					c.Wait(ttl*5/4+time.Second-time.Since(cut), "the expiry", func() bool { return observer.State().Expired == 1 })
					c.Net.Heal()
					if next := owner.session(); next.ID() <= session.ID() || owner.after(0).Session != next.ID() {
						t.Errorf("session %d follows %d", next.ID(), session.ID())
					}
				})
			})
		}
	}
}

func TestOutageShorterThanTheTTLExpiresNobody(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		leader, a, b := c.roles()
		short := c.subscribe(a, time.Second)
		session := short.session()
		for range 10 { // at every phase of the keep-alives
			time.Sleep(2040 * time.Millisecond)
			c.isolate(a)
			time.Sleep(990 * time.Millisecond)
			c.Net.Heal()
		}
		c.must(session.Err())
		c.must(short.Unsubscribe(c.ctx()))

		x, y := c.subscribe(a, 15*time.Second), c.subscribe(b, 15*time.Second)
		sx, sy := x.session(), y.session()
		c.Wait(time.Minute, "quiescence", c.isQuiesced)
		c.Nodes[leader].Crash(1)
		time.Sleep(40 * time.Second)
		c.must(errors.Join(sx.Err(), sy.Err()))
		if s := x.read(); s.Expired != 0 {
			t.Errorf("%+v", s)
		}
	})
}

func TestKeepAlivesWriteNothingAndWakeNobody(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		var sessions []*raftgroup.Session
		for node := range 3 {
			sessions = append(sessions, c.subscribe(node, time.Second).session())
		}
		c.Wait(time.Minute, "quiescence", c.isQuiesced)
		before := c.status(0).Applied
		for range 30 {
			if time.Sleep(time.Second); !c.isQuiesced() || c.status(0).Applied != before {
				t.Fatalf("quiesced at %d, now %+v", before, c.status(0))
			}
		}
		for _, s := range sessions {
			c.must(s.Err())
		}
	})
}

func TestSessionEndsReachTheMachine(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		leader, a, _ := c.roles()
		observer := c.subscribe(leader, 0)
		ends := func(s *raftgroup.Session, how string, limit time.Duration, closed, expired int) {
			t.Helper()
			c.Wait(limit, how, func() bool { return !slices.Contains(observer.read().Live, s.ID()) })
			if got := observer.State(); got.Closed != closed || got.Expired != expired || !errors.Is(s.Err(), api.ErrSessionEnded) {
				t.Errorf("%s: %+v, %v", how, got, s.Err())
			}
		}
		observer.after(0)

		k := c.subscribe(a, time.Hour)
		s := k.session()
		c.must(k.Unsubscribe(c.ctx()))
		ends(s, "unsubscribe", time.Second, 1, 0)
		if _, err := k.Session(c.ctx()); !errors.Is(err, api.ErrClosed) || !errors.Is(s.Err(), api.ErrClosed) {
			t.Errorf("after Unsubscribe: %v, %v", err, s.Err())
		}

		s = c.subscribe(a, time.Hour).session()
		c.Nodes[a].Crash(1)
		c.Nodes[a].Start()
		k = c.subscribe(a, 0)
		ends(s, "a newer process", 5*time.Second, 1, 1)

		s = k.session()
		c.must(c.Nodes[a].Host.ExpireSessions(c.ctx()))
		ends(s, "ExpireSessions", 0, 1, 2)

		s = k.session()
		patient := c.subscribe(a, 90*time.Second).session()
		c.Nodes[a].Crash(1)
		time.Sleep(80 * time.Second)
		ends(s, "a dead node", 0, 1, 3)
		time.Sleep(35 * time.Second)
		ends(patient, "a TTL beyond the default timeout", 0, 1, 4)
	})
}
