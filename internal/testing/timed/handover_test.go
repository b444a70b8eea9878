//go:build system

package timed_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestCleanExitHandsOver(t *testing.T) {
	for name, exit := range map[string]func(*cluster, int, client){
		"Unsubscribe":             func(c *cluster, _ int, k client) { c.must(k.Unsubscribe(c.ctx())) },
		"Unsubscribe without TTL": func(c *cluster, _ int, k client) { c.must(k.Unsubscribe(c.ctx())) },
		"Close":                   func(c *cluster, node int, _ client) { c.must(c.Nodes[node].Host.Close()) },
		"Vacate": func(c *cluster, node int, _ client) {
			c.Nodes[3].Start()
			c.Nodes[node].SetLeaving(true)
			c.must(c.Nodes[node].Host.Vacate(c.ctx()))
		},
	} {
		for _, leads := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " leads=", leads), func(t *testing.T) {
				run(t, func(t *testing.T, c *cluster) {
					leader, node, other := c.roles()
					if leads {
						node = leader
					}
					ttl := time.Hour
					if name == "Unsubscribe without TTL" {
						ttl = 0
					}
					owner, observer := c.subscribe(node, ttl), c.subscribe(other, 0)
					session := owner.session()
					observer.after(0)
					c.Wait(time.Minute, "quiescence", c.isQuiesced)
					began := time.Now()
					exit(c, node, owner)
					if took := time.Since(began); name != "Vacate" && took > 50*time.Millisecond {
						t.Errorf("took %s", took)
					}
					c.Nodes[node].Crash(1)
					if live := observer.read().Live; len(live) != 1 || session.Err() == nil {
						t.Errorf("live sessions %v, and the owner has %v", live, session.Err())
					}
				})
			})
		}
	}
}

func TestUnsubscribeReturnsWithoutAQuorum(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		_, node, _ := c.roles()
		owner := c.subscribe(node, time.Hour)
		owner.read()
		c.isolate(node)
		began := time.Now()
		if c.must(owner.Unsubscribe(c.ctx())); time.Since(began) > 6*time.Second {
			t.Errorf("took %s", time.Since(began))
		}
	})
}

func TestOwnerThatCannotActLosesItsSession(t *testing.T) {
	const ttl = 3 * time.Second
	for _, fault := range []string{"full disk", "failed disk", "hung disk", "stuck state machine"} {
		t.Run(fault, func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				leader, node, _ := c.roles()
				var broken atomic.Bool
				released := make(chan struct{})
				defer close(released)
				m := &timed.Machine{Observe: func(timed.Call) {
					if fault == "stuck state machine" && broken.Load() {
						<-released
					}
				}}
				c.Nodes[node].FS.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
					switch {
					case !broken.Load():
					case fault == "full disk" && op == memfs.OpWrite:
						return syscall.ENOSPC
					case fault == "failed disk" && op == memfs.OpSync:
						return syscall.EIO
					case fault == "hung disk" && op == memfs.OpSync:
						<-released
					}
					return nil
				})
				sub, err := c.Nodes[node].Host.Subscribe(api.SubscriptionConfig{Structure: c.structure, Machine: m, SessionTTL: ttl})
				c.must(err)
				session, observer := client{sub, m, c}.session(), c.subscribe(leader, 0)
				observer.after(0)
				time.Sleep(2 * ttl)
				c.must(session.Err())
				broken.Store(true)
				observer.after(0)
				c.Wait(2*ttl, "the expiry", func() bool { return !slices.Contains(observer.State().Live, session.ID()) })
				if session.Err() == nil {
					t.Error("the owner does not know")
				}
			})
		})
	}
}

func TestSessionWithoutTTLExpiresDespiteElections(t *testing.T) {
	expiresWithin := func(terms int, restart func(c *cluster, leader int)) func(*testing.T) {
		return func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				c.Nodes[3].Start()
				dead := c.subscribe(3, 0).session().ID()
				c.Nodes[3].Crash(1)
				for range terms {
					time.Sleep(15 * time.Second) // in virtual time: a term is a quarter of the session timeout
					leader, _, _ := c.roles()
					c.Nodes[leader].Crash(1)
					restart(c, leader)
				}
				if live := c.subscribe(0, 0).read().Live; slices.Contains(live, dead) {
					t.Errorf("session %d is among %v", dead, live)
				}
			})
		}
	}
	t.Run("a follower takes over", expiresWithin(5, func(c *cluster, leader int) {
		c.roles()
		c.Nodes[leader].Start()
	}))
	// It counts on from its last checkpoint, which has at least half of each term after the first.
	t.Run("the restarted leader may win", expiresWithin(10, func(c *cluster, leader int) { c.Nodes[leader].Start() }))
}
