package publicapi

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

// digestList is a wordList with a digest. A test corrupts it with add.
type digestList struct {
	wordList
	gate chan struct{} // StateDigest waits for it, unless it is nil
}

func (l *digestList) StateDigest() []byte {
	if l.gate != nil {
		<-l.gate
	}
	return fmt.Append(nil, l.all())
}

// subscribeWrong subscribes on the leader's node, which is asked for snapshots first.
func (c virtualCluster) subscribeWrong() (node int, sub *copycat.Subscription) {
	node, wrong := c.leader(), &digestList{}
	sub = c.subscribe(node, wrong)
	wrong.add(copycat.Commit{}, "wrong")
	return node, sub
}

// awaitDivergence reads errors until one names just this node as outvoted.
func (c virtualCluster) awaitDivergence(sub *copycat.Subscription, outvoted int) *copycat.DivergenceError {
	c.T.Helper()
	for ctx := c.ctx(); ; {
		select {
		case err := <-sub.Errors():
			if e, ok := errors.AsType[*copycat.DivergenceError](err); ok && slices.Equal(e.Outvoted, []string{c.Nodes[outvoted].ID.String()}) {
				c.expect(err, copycat.ErrDiverged)
				return e
			}
		case <-ctx.Done():
			c.T.Fatal("no divergence was reported")
		}
	}
}

// expectFresh checks what a new copy gets.
func (c virtualCluster) expectFresh(t *testing.T, node int, want ...string) {
	t.Helper()
	fresh := &wordList{}
	c.expect(c.subscribe(node, fresh).Unsubscribe(c.ctx()), nil)
	fresh.expect(t, want...)
}

func TestOutvotedSnapshotIsNotAdopted(t *testing.T) {
	inVirtualCluster(t, 2, func(t *testing.T, c virtualCluster) {
		odd, wrong := c.subscribeWrong()
		right := []*copycat.Subscription{c.subscribe((odd+1)%3, &digestList{}), c.subscribe((odd+2)%3, &digestList{})}
		c.propose(wrong, "a", "b")
		c.awaitSnapshot(odd, 2)
		c.expectFresh(t, odd, "a", "b")
		if own, other := c.awaitDivergence(wrong, odd), c.awaitDivergence(right[0], odd); !own.Own || other.Own || len(own.Agreeing) != 2 {
			t.Fatalf("the wrong copy got %#v, a right one %#v", own, other)
		}

		c.expect(errors.Join(right[0].Unsubscribe(c.ctx()), right[1].Unsubscribe(c.ctx())), nil)
		c.propose(wrong, "c", "d")
		c.Wait(time.Minute, "quiescence", func() bool { return c.status(odd).Quiet })
		c.expectFresh(t, odd, "a", "b", "c", "d")

		c.expect(wrong.Unsubscribe(c.ctx()), nil)
		c.Wait(time.Minute, "the report to clear", func() bool { return c.status(odd).Divergence == nil })
	})
}

func TestOutvotedCopyStaysOutvotedInItsNextSession(t *testing.T) {
	inVirtualCluster(t, 2, func(t *testing.T, c virtualCluster) {
		odd, wrong := c.leader(), &digestList{}
		sub := c.subscribe(odd, wrong, copycat.WithSessionTTL(time.Second))
		wrong.add(copycat.Commit{}, "wrong")
		right := []*copycat.Subscription{c.subscribe((odd+1)%3, &digestList{}), c.subscribe((odd+2)%3, &digestList{})}
		c.propose(sub, "a", "b")
		c.awaitSnapshot(odd, 2)
		c.expect(errors.Join(right[0].Unsubscribe(c.ctx()), right[1].Unsubscribe(c.ctx())), nil)
		c.isolate(odd)
		c.Wait(time.Minute, "the expiry", func() bool { return c.status((odd+1)%3).Sessions == 0 })
		c.Net.Heal()
		time.Sleep(10 * time.Second)
		c.propose(sub, "c", "d")
		time.Sleep(20 * time.Second)
		c.expectFresh(t, odd, "a", "b", "c", "d")
	})
}

// tie returns a right and a wrong copy on different nodes, once they are reported as tied.
func (c virtualCluster) tie(t *testing.T, opts ...copycat.SubscribeOption) (nodes [2]int, subs [2]*copycat.Subscription) {
	wrong := &digestList{}
	nodes[1] = c.leader()
	nodes[0] = (nodes[1] + 1) % 3
	subs[1], subs[0] = c.subscribe(nodes[1], wrong, opts...), c.subscribe(nodes[0], &digestList{}, opts...)
	wrong.add(copycat.Commit{}, "wrong")
	c.propose(subs[1], "a", "b")
	c.Wait(time.Minute, "quiescence", func() bool { return c.status(nodes[1]).Quiet })
	if st := c.status(nodes[1]); st.Snapshot.Index != 0 || st.Divergence == nil || len(st.Divergence.Tied) != 2 || len(subs[0].Errors()) != 1 {
		t.Fatalf("snapshot %v, report %v, %d errors", st.Snapshot, st.Divergence, len(subs[0].Errors()))
	}
	return nodes, subs
}

// Whichever copy is repaired first, and however it leaves, the one that remains does not win by default.
func TestTieIsRepairedFromTheLog(t *testing.T) {
	for name, test := range map[string]struct {
		first int
		crash bool
	}{"right first": {0, false}, "wrong first": {1, false}, "right crashes": {0, true}} {
		t.Run(name, func(t *testing.T) {
			inVirtualCluster(t, 2, func(t *testing.T, c virtualCluster) {
				nodes, subs := c.tie(t)
				away, stays := nodes[test.first], nodes[1-test.first]
				if test.crash {
					c.Nodes[away].Crash(1)
				} else {
					began := time.Now()
					c.expect(subs[test.first].Unsubscribe(c.ctx()), nil)
					if took := time.Since(began); took > time.Second {
						t.Errorf("the tied copy stayed for %s", took)
					}
				}
				c.propose(subs[1-test.first], "c", "d")
				time.Sleep(40 * time.Second)
				if st := c.status(stays); st.Snapshot.Index != 0 || st.Divergence == nil {
					t.Fatalf("with one copy left: snapshot %v, report %v", st.Snapshot, st.Divergence)
				}
				if test.crash {
					c.Nodes[away].Start()
				}
				c.subscribe(away, &digestList{})
				c.awaitSnapshot(stays, 4)
				c.expectFresh(t, stays, "a", "b", "c", "d")
				if test.first == 0 {
					c.expect(c.awaitDivergence(subs[1], stays), copycat.ErrDiverged)
				} else {
					c.Wait(time.Minute, "the report to clear", func() bool { return c.status(stays).Divergence == nil })
				}
			})
		})
	}
}

func TestTiedCopyIsNotTrustedInItsNextSession(t *testing.T) {
	inVirtualCluster(t, 2, func(t *testing.T, c virtualCluster) {
		nodes, subs := c.tie(t, copycat.WithSessionTTL(time.Second))
		c.expect(subs[0].Unsubscribe(c.ctx()), nil)
		c.expect(c.Nodes[nodes[1]].Host.ExpireSessions(c.ctx()), nil)
		c.propose(subs[1], "c", "d")
		time.Sleep(time.Minute)
		c.expectFresh(t, nodes[0], "a", "b", "c", "d")
	})
}

// The log cannot decide a tie if the wrong copy's snapshot was adopted, so the copy that is kept replaces it.
func TestTieOverTheAdoptedSnapshot(t *testing.T) {
	inVirtualCluster(t, 2, func(t *testing.T, c virtualCluster) {
		odd, wrong := c.subscribeWrong()
		gate := make(chan struct{})
		c.subscribe((odd+1)%3, &digestList{gate: gate})
		c.propose(wrong, "a", "b")
		c.awaitSnapshot(odd, 2)
		close(gate)
		time.Sleep(time.Minute)
		if e := c.status(odd).Divergence; e == nil || len(e.Tied) != 2 || !e.SnapshotDisputed {
			t.Fatalf("got the report %v", e)
		}
		disputed := c.status(odd).Snapshot
		c.expect(wrong.Unsubscribe(c.ctx()), nil)
		c.Wait(time.Minute, "another snapshot", func() bool { return c.status(odd).Snapshot != disputed && c.status(odd).Divergence == nil })
		c.expectFresh(t, odd, "a", "b")
	})
}

func TestAbsentCopiesDoNotBlockCompaction(t *testing.T) {
	inVirtualCluster(t, 2, func(t *testing.T, c virtualCluster) {
		lead, stalled := c.leader(), &digestList{gate: make(chan struct{})}
		defer close(stalled.gate)
		sub := c.subscribe(lead, &digestList{})
		c.subscribe((lead+1)%3, stalled)
		c.subscribe((lead+1)%3, &wordList{})
		c.subscribe((lead+2)%3, &digestList{})
		c.Nodes[(lead+2)%3].Crash(1)
		c.propose(sub, "a", "b")
		c.Wait(7*time.Second, "a snapshot", func() bool { return c.status(lead).Snapshot.Commits == 2 })
	})
}

func TestLateDigestsReplaceASnapshot(t *testing.T) {
	inVirtualCluster(t, 2, func(t *testing.T, c virtualCluster) {
		odd, wrong := c.subscribeWrong()
		gate := make(chan struct{})
		c.subscribe((odd+1)%3, &digestList{gate: gate})
		c.subscribe((odd+2)%3, &digestList{gate: gate})
		c.propose(wrong, "a", "b")
		c.awaitSnapshot(odd, 2)
		unchecked := c.status(odd).Snapshot
		close(gate)
		c.expect(c.awaitDivergence(wrong, odd), copycat.ErrDiverged)
		c.Wait(time.Minute, "another snapshot", func() bool { return c.status(odd).Snapshot != unchecked })
		c.expectFresh(t, odd, "a", "b")
	})
}
