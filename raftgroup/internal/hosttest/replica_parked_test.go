package hosttest_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/wal"
)

// parking is a group with three voters, and a learner on a fourth node that goes away.
type parking struct {
	*rig.Cluster
	t       *testing.T
	s       id.Structure
	away    *rig.Node
	home    *journal // on the first node
	remote  *journal // on the fourth
	before  storedReplica
	written int
	refuses atomic.Bool // home produces no snapshot
	ring    *api.Keyring
}

// storedReplica is what a log store has of a replica.
type storedReplica struct {
	wal.GroupState
	raftgroup.ReplicaRecord
}

func storedOn(t *testing.T, n *rig.Node) (all []storedReplica) {
	t.Helper()
	for _, st := range n.Log.Groups() {
		record, err := raftgroup.DecodeReplica(st.Meta)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, storedReplica{st, record})
	}
	return all
}

func isParked(t *testing.T, n *rig.Node) bool {
	return slices.ContainsFunc(storedOn(t, n), func(r storedReplica) bool { return r.Phase == raftgroup.PhaseParked })
}

// newParking leaves the learner with two snapshots, and with entries after them. ring may be nil.
func newParking(t *testing.T, ring *api.Keyring) *parking {
	a := &parking{Cluster: rig.New(t, 4, 1), t: t, s: rig.Structure(9), ring: ring}
	a.away = a.Nodes[3]
	a.away.NonVoting = true
	a.Born(a.s, 3, api.Options{})
	a.home = newJournal(t)
	a.home.subscribe(a.Nodes[0], api.SubscriptionConfig{Structure: a.s, Keyring: ring, Provider: func() ([]byte, error) {
		if a.refuses.Load() {
			return nil, errors.New("a test refuses")
		}
		return a.home.provide()
	}})
	a.write()
	a.subscribe()
	a.expectCurrent()
	for range 2 {
		a.snapshot(false)
		a.write()
	}
	a.expectCurrent()
	a.before = storedOn(t, a.away)[0]
	return a
}

func (a *parking) subscribe() {
	a.remote = subscribe(a.t, a.away, api.SubscriptionConfig{Structure: a.s, Keyring: a.ring, Join: true})
}

func (a *parking) write() {
	a.home.propose("home", 3)
	a.written += 3
	a.Wait(time.Minute, "a write", func() bool { return a.home.count() == a.written })
}

func (a *parking) snapshot(dropOlder bool) {
	takeSnapshotOn(a.t, a.Nodes[0], a.s, dropOlder)
}

// takeSnapshotOn with dropOlder is a Compact. No replica that has missed it can be reused.
func takeSnapshotOn(t *testing.T, n *rig.Node, s id.Structure, dropOlder bool) {
	t.Helper()
	locate := func(context.Context) ([]id.Node, error) { return nil, nil }
	if _, _, err := n.Host.TakeSnapshot(t.Context(), s, 0, dropOlder, locate, func(string) {}); err != nil {
		t.Fatal(err)
	}
}

// removesOrParks reports whether an update records that a replica was removed from its group.
func removesOrParks(u wal.Update) bool {
	record, err := raftgroup.DecodeReplica(u.Meta)
	return u.Remove || err == nil && record.Phase == raftgroup.PhaseParked
}

func (a *parking) awaitRemoval(limit time.Duration) {
	a.t.Helper()
	a.Wait(limit, "the learner's removal", func() bool { return onlyOn(a.Cluster, a.s, a.Nodes[:3]...) })
	a.write()
}

// leave crashes the learner's node, and waits until the group has gone on without it.
func (a *parking) leave() {
	a.away.Crash(1)
	a.awaitRemoval(3 * time.Minute)
}

// park brings the node back without a subscriber.
func (a *parking) park() {
	a.leave()
	a.away.Start()
	a.awaitParked()
}

func (a *parking) awaitParked() {
	a.t.Helper()
	a.Wait(time.Minute, "a parked replica", func() bool { return isParked(a.t, a.away) })
}

func (a *parking) restart() {
	a.away.Crash(2)
	a.away.Start()
}

func (a *parking) expectCurrent() {
	a.t.Helper()
	a.Wait(time.Minute, "all changes on the fourth node", func() bool { return a.remote.count() == a.written })
	same(a.t, a.home, a.remote)
}

// expectJoined checks that the node has one replica with a new ID, and whether that has the old one's log.
func (a *parking) expectJoined(reused bool) {
	a.t.Helper()
	a.expectCurrent()
	all := storedOn(a.t, a.away)
	if len(all) != 1 || all[0].Phase != raftgroup.PhaseStarted || all[0].Replica <= a.before.Replica {
		a.t.Fatalf("the node had replica %d, and has %+v", a.before.Replica, all)
	}
	if got := all[0].GroupState.Group == a.before.GroupState.Group; got != reused {
		a.t.Errorf("the old log is in use: %t, want %t", got, reused)
	}
}

func (a *parking) expectErased(limit time.Duration) {
	a.t.Helper()
	a.Wait(limit, "an empty disk", func() bool {
		files, err := a.away.Snapshots.Groups()
		return err == nil && len(files)+len(a.away.Log.Groups()) == 0
	})
}

func TestJoinReusesAParkedReplica(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, play := range map[string]func(*parking){
		"the subscriber starts with the node": func(a *parking) {
			a.leave()
			a.away.Start()
			a.subscribe()
		},
		"the subscriber comes just in time": func(a *parking) {
			a.park()
			time.Sleep(replica.ParkTime - time.Second)
			a.subscribe()
		},
		"the node restarts while the replica is parked": func(a *parking) {
			a.park()
			a.restart()
			time.Sleep(time.Minute)
			a.subscribe()
		},
		"the node was cut off": func(a *parking) {
			a.Partition(a.Nodes[:3], a.Nodes[3:])
			a.awaitRemoval(3 * time.Minute)
			a.Partition(a.Nodes)
		},
		"only the subscriber stays away after a restart": func(a *parking) {
			a.restart()
			a.awaitRemoval(9 * time.Minute)
			a.awaitParked()
			a.subscribe()
		},
		"the group has a newer snapshot, and keeps its log": func(a *parking) {
			a.park()
			a.snapshot(false)
			a.subscribe()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				a := newParking(t, nil)
				play(a)
				a.expectJoined(true)
				a.restart()
				a.write()
				a.subscribe()
				a.expectJoined(true)
			})
		})
	}
}

// Each cause must also hold for a parked replica that the node has found at its start.
func TestParkedReplicaIsErased(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const nextCheck, noAnswer = 11 * time.Second, 45 * time.Second
	for name, c := range map[string]struct {
		cause  func(*parking)
		within time.Duration
	}{
		"deletion": {func(a *parking) {
			if _, err := a.Nodes[0].Host.EndGroup(a.t.Context(), a.s, 2); err != nil {
				a.t.Fatal(err)
			}
		}, nextCheck},
		"compact": {func(a *parking) { a.snapshot(true) }, nextCheck},
		"key rotation before its snapshot": {func(a *parking) {
			a.refuses.Store(true)
			if err := errors.Join(a.ring.Add(2, bytes.Repeat([]byte{2}, 32)), a.ring.Use(2)); err != nil {
				a.t.Fatal(err)
			}
			a.write()
		}, nextCheck},
		"recovery": {func(a *parking) {
			a.Nodes[1].Stop()
			a.Nodes[2].Stop()
			if _, _, err := a.Nodes[0].Host.Rebuild(a.t.Context(), a.before.ReplicaRecord.Group, raftgroup.RebuildOrder{}); err != nil {
				a.t.Fatal(err)
			}
		}, noAnswer},
		"another incarnation on the node": {func(a *parking) {
			genesis := api.Genesis{Group: id.Group{Structure: a.s, Incarnation: id.Incarnation{Birth: 7}}, Members: map[id.Replica]id.Node{1: a.away.ID}}
			if err := a.away.Host.Found(genesis); err != nil {
				a.t.Fatal(err)
			}
			time.Sleep(nextCheck)
			if err := a.away.Host.RemoveEnded(a.t.Context(), genesis.Group); err != nil {
				a.t.Fatal(err)
			}
		}, time.Second},
		"no leader": {func(a *parking) { a.Partition(a.Nodes[:3], a.Nodes[3:]) }, noAnswer},
		"short disk": {func(a *parking) {
			a.away.FS.SetCapacity(a.away.FS.Used() + int64(a.away.Log.Reserve()*9/8)) // the log still takes writes
		}, nextCheck},
		"leave": {func(a *parking) {
			if err := vacate(a.t, a.away, time.Second); err != nil || isParked(a.t, a.away) {
				a.t.Fatalf("the node leaves with its parked replica: %v", err)
			}
		}, time.Second},
		"expiry": {func(a *parking) { time.Sleep(replica.ParkTime - 2*time.Minute) }, nextCheck},
	} {
		for variant, restarts := range map[string]bool{"": false, " after a restart": true} {
			t.Run(name+variant, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					var ring *api.Keyring
					if strings.HasPrefix(name, "key") {
						ring, _ = api.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
					}
					a := newParking(t, ring)
					a.park()
					time.Sleep(time.Minute)
					if restarts {
						a.restart()
					}
					if time.Sleep(time.Minute); !isParked(t, a.away) {
						t.Fatal("the replica was erased without a cause")
					}
					c.cause(a)
					a.expectErased(c.within)
				})
			})
		}
	}
}

// A join comes before the next check would have erased the replica.
func TestJoinErasesAParkedReplicaThatItCannotUse(t *testing.T) {
	t.Parallel()
	for name, play := range map[string]func(*parking){
		"compact during the absence": func(a *parking) {
			a.leave()
			a.snapshot(true)
			a.away.Start()
		},
		"compact while it is parked": func(a *parking) {
			a.park()
			a.snapshot(true)
		},
		"its snapshot is lost": func(a *parking) {
			a.park()
			if err := a.away.Snapshots.RemoveGroup(a.before.GroupState.Group); err != nil {
				a.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				a := newParking(t, nil)
				play(a)
				a.subscribe()
				a.expectJoined(false)
			})
		})
	}
}

// The learner has the snapshot of a Compact, and has missed only the request to drop what precedes it.
func TestParkedReplicaKeepsNothingBeforeItsSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newParking(t, nil)
		if a.before.Previous.Index == 0 || a.before.Compacted.Index >= a.before.Snapshot.Index {
			t.Fatalf("the replica has nothing before its snapshot: %+v", a.before)
		}
		a.park()
		parked := storedOn(t, a.away)[0]
		if parked.Compacted.Index != parked.Snapshot.Index || a.away.Snapshots.Has(parked.GroupState.Group, a.before.Previous) {
			t.Errorf("the parked replica has older data: %+v", parked)
		}
	})
}

func TestParkedReplicaIsNoCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newParking(t, nil)
		a.park()
		for range 2 {
			if h := a.away.Host; len(h.Groups())+len(h.Copies())+len(h.Kept()) > 0 {
				t.Errorf("the host lists %v, the copies %v, and keeps %v", h.Groups(), h.Copies(), h.Kept())
			}
			if life, err := a.Nodes[0].Host.Keeps(t.Context(), a.away.ID, a.s); err != nil || life != (id.Incarnation{}) {
				t.Errorf("the node says that it keeps %v: %v", life, err)
			}
			parked := storedOn(t, a.away)[0].GroupState
			if _, _, err := raftgroup.PlanRebuild(parked, 1, raftgroup.RebuildOrder{Superseded: true}, rand.Reader); !errors.Is(err, raftgroup.ErrNotRebuildable) {
				t.Errorf("a recovery from the parked replica: %v", err)
			}
			if _, err := raftgroup.ExportStored(t.Context(), a.away.Log, a.away.Snapshots, parked.Group); err == nil {
				t.Error("the parked replica is exported")
			}
			a.restart()
		}
	})
}

func TestLateRemovalSparesTheUnparkedReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newParking(t, nil)
		old, _ := a.away.Host.Group(a.s)
		a.Partition(a.Nodes[:3], a.Nodes[3:])
		a.awaitRemoval(3 * time.Minute)
		a.Partition(a.Nodes)
		a.expectJoined(true)
		askStanding(a.away.Host, old)
		time.Sleep(time.Minute)
		a.write()
		a.expectJoined(true)
	})
}

// A leader is cut off with more uncommitted entries than its group writes meanwhile. Under its new ID it must drop
// them. It then becomes a voter, and forms the quorum with one other node.
func TestUnparkedLeaderDropsItsUncommittedEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		s := c.Born(rig.Structure(9), 3, api.Options{})
		old, followers := awaitLeader(c, s)
		followers = slices.DeleteFunc(followers, func(n *rig.Node) bool { return n == c.Nodes[3] })
		rest := append(followers, c.Nodes[3])
		doomed, home := subscribe(t, old, api.SubscriptionConfig{Structure: s}), subscribe(t, rest[0], api.SubscriptionConfig{Structure: s})
		home.propose("before", 1)
		c.Wait(time.Minute, "a change", func() bool { return doomed.count() == 1 })
		c.Partition(rest, []*rig.Node{old})
		for range 100 {
			doomed.propose("lost", 1)
			time.Sleep(2 * time.Millisecond)
		}
		before := storedOn(t, old)[0]
		old.Crash(1)
		c.Partition(c.Nodes)
		c.Wait(3*time.Minute, "a voter in its place", func() bool { return onlyOn(c, s, rest...) })
		if _, st, _ := leadNode(c, s); before.LastIndex <= st.Commit {
			t.Fatalf("the old leader's log ends at %d, and the group's at %d", before.LastIndex, st.Commit)
		}

		old.Start()
		back := subscribe(t, old, api.SubscriptionConfig{Structure: s})
		rest[2].Stop()
		c.Wait(10*time.Minute, "its vote", func() bool { return onlyOn(c, s, old, rest[0], rest[1]) })
		rest[1].Stop()
		back.propose("after", 1)
		c.Wait(time.Minute, "a change", func() bool { return back.count() >= 2 && home.count() >= 2 })
		if same(t, home, back); back.count() != 2 {
			t.Errorf("the changes are %v", back.all())
		}
		if now := storedOn(t, old)[0]; now.GroupState.Group != before.GroupState.Group || now.Replica == before.Replica {
			t.Errorf("the node had %+v, and has %+v", before, now)
		}
	})
}

// Only an absence is a reason to park. A move must free its disk space at once.
func TestMovedReplicaIsNotParked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		s := c.Born(rig.Structure(9), 3, api.Options{})
		awaitLeader(c, s)
		pins := api.Options{PinnedDataCenters: []string{"dc2", "dc3", "dc4"}}
		if _, err := c.Nodes[1].Host.Alter(t.Context(), s, api.OptionsChange{Options: pins, Fields: []api.Option{api.OptionPinnedDataCenters}}); err != nil {
			t.Fatal(err)
		}
		c.Wait(3*time.Minute, "the move", func() bool { return len(c.Nodes[0].Log.Groups()) == 0 })
	})
}
