package hosttest_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// The methods of a node whose replica is ready, and of a leader that asks a node to get one, and its answers.
const (
	methodReady        = 2
	methodPlace        = 3
	codeOK      uint32 = 0
	codeRefused uint32 = 3
	codeBusy    uint32 = 6
)

// askToHost asks a node, as the leader on another does, to get a replica.
func askToHost(t *testing.T, node, leader *rig.Node, s id.Structure) uint32 {
	t.Helper()
	data, err := (&grouppb.PlaceRequest{Structure: s[:]}).Marshal()
	if err == nil {
		data, err = node.Host.HandleCall(context.Background(), leader.ID, methodPlace, data)
	}
	var a grouppb.Answer
	if err == nil {
		err = a.Unmarshal(data)
	}
	if err != nil {
		t.Fatal(err)
	}
	return a.Code
}

// TestPlacedInVain has leaders ask a node for replicas of groups that then lose
// their quorum for good: they take its few places for a while, not for ever.
func TestPlacedInVain(t *testing.T) {
	t.Parallel()
	const places = 8
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 24)
		c.Nodes[0].Start()
		next := uint64(100)
		asked := func() uint32 {
			next++
			return askToHost(t, c.Nodes[0], c.Nodes[1], rig.Structure(next))
		}
		for range places {
			if code := asked(); code != codeOK {
				t.Fatalf("code %d", code)
			}
		}
		if code := asked(); code != codeBusy {
			t.Fatalf("one more: code %d, want busy", code)
		}
		c.Wait(2*time.Minute, "a place for another", func() bool { return asked() == codeOK })
	})
}

// TestPlacedWithoutRoom has leaders ask a node for replicas of eight structures whose snapshots have no room there.
// Half a minute later it gets one that does, and it does not try in vain for ever.
func TestPlacedWithoutRoom(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const places = 8
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 27)
		leader, full := c.Nodes[0], c.Nodes[1]
		leader.Start()
		fits := c.Born(rig.Structure(9), 1, api.Options{Voters: 1})
		for i := range uint64(places) {
			large := c.Born(rig.Structure(100+i), 1, api.Options{Voters: 1, SnapshotEntries: 20})
			go subscribe(t, leader, api.SubscriptionConfig{Structure: large}).propose("a", 30)
		}
		c.Wait(time.Minute, "their snapshots", func() bool {
			return !slices.ContainsFunc(leader.Host.Groups(), func(st api.GroupStatus) bool { return st.Group.Structure != fits && st.Snapshot.Index == 0 })
		})
		full.FS.SetFault(noRoomForSnapshots)
		full.Start()
		for i := range uint64(places) {
			if code := askToHost(t, full, leader, rig.Structure(100+i)); code != codeOK {
				t.Fatalf("code %d", code)
			}
		}
		if code := askToHost(t, full, leader, fits); code != codeBusy {
			t.Fatalf("one more: code %d, want busy", code)
		}
		time.Sleep(time.Minute)
		if code := askToHost(t, full, leader, rig.Structure(100)); code != codeRefused {
			t.Errorf("one that has no room: code %d, want refused", code)
		}
		if code := askToHost(t, full, leader, fits); code != codeOK {
			t.Errorf("one that has: code %d", code)
		}
		time.Sleep(9 * time.Minute)
		for _, st := range leader.Host.Groups() {
			if full.Host.Joining(st.Group.Structure) {
				t.Errorf("a replica of %s is being made still", st.Group)
			}
		}
	})
}

// TestPlacedBesideJoinsInVain: programs subscribe on a node to 64 structures that nobody has. It takes a lost
// voter's place in another group all the same.
func TestPlacedBesideJoinsInVain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 25)
		s, spare := c.Born(rig.Structure(9), 3, api.Options{}), c.Nodes[3]
		for i := range uint64(64) {
			subscribe(t, spare, api.SubscriptionConfig{Structure: rig.Structure(100 + i), Join: true})
		}
		c.Nodes[2].Stop()
		c.Wait(5*time.Minute, "a vote there", func() bool { nodes, _ := voterNodes(c, s); return slices.Contains(nodes, spare) })
	})
}

// TestPlacedBesideSlowJoins: programs subscribe on a node to 64 structures whose snapshots take minutes to get there.
// Another node leaves, and only that one can take its place. Another structure waits for it with its three voters: it
// went on with one, and would have taken no more changes once that one's node died.
func TestPlacedBesideSlowJoins(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 26)
		goes, spare := c.Nodes[2], c.Nodes[3]
		var fast atomic.Bool
		c.Tune = func(cfg *raftgroup.Config) {
			if cfg.Node != spare.ID {
				return
			}
			net := &faultyNet{Network: cfg.Network}
			net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
				in, err := net.open(ctx, t, to, req)
				return stream{readerFunc(func(p []byte) (int, error) {
					if !fast.Load() {
						time.Sleep(10 * time.Second)
						p = p[:1]
					}
					return in.Read(p)
				}), in}, err
			})
			cfg.Network = net
		}
		s := c.Born(rig.Structure(9), 3, api.Options{})
		for i := range uint64(64) {
			large := c.Born(rig.Structure(100+i), 3, api.Options{SnapshotEntries: 20})
			go subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: large}).propose("a", 30)
		}
		c.Wait(time.Minute, "their snapshots", func() bool {
			return !slices.ContainsFunc(c.Nodes[0].Host.Groups(), func(st api.GroupStatus) bool { return st.Group.Structure != s && st.Snapshot.Index == 0 })
		})
		for i := range uint64(64) {
			subscribe(t, spare, api.SubscriptionConfig{Structure: rig.Structure(100 + i), Join: true})
		}
		time.Sleep(10 * time.Second)
		left := make(chan error, 1)
		go func() { left <- vacate(t, goes, time.Hour) }()
		time.Sleep(4 * time.Minute)
		if nodes, _ := voterNodes(c, s); len(nodes) != 3 {
			t.Errorf("%d voters", len(nodes))
		}
		fast.Store(true)
		if err := <-left; err != nil {
			t.Fatal(err)
		}
		if !onlyOn(c, s, c.Nodes[0], c.Nodes[1], spare) {
			t.Error("it has no vote there")
		}
	})
}

// unreadyNet is the network of a node that cannot say that its replica is ready, while silent is set.
type unreadyNet struct {
	api.Network
	silent *atomic.Bool
}

func (n unreadyNet) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	if method == methodReady && n.silent.Load() {
		return nil, errors.New("the test says that nobody is reached")
	}
	return n.Network.Call(ctx, to, method, request)
}

// TestReplicaWhoseJoinHasGivenUp: a leader has a node get a replica in a lost voter's place. The node
// makes it, and then reaches no leader until it gives up; and the voter is back. A program that subscribes
// there later hangs on a replica that is no member: it becomes one.
func TestReplicaWhoseJoinHasGivenUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		away, spare := c.Nodes[2], c.Nodes[3]
		var silent atomic.Bool
		silent.Store(true)
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.ReplaceAfter = 10 * time.Second
			if cfg.Node == spare.ID {
				cfg.Network = unreadyNet{cfg.Network, &silent}
			}
		}
		s := c.Born(rig.Structure(9), 3, api.Options{})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		first.propose("a", 10)
		away.Stop()
		c.Wait(time.Minute, "a replica on the spare node", func() bool { return len(spare.Host.Groups()) == 1 })
		away.Start()
		c.Wait(2*time.Minute, "its join to give up", func() bool { return !spare.Host.Joining(s) })
		silent.Store(false)
		late := subscribe(t, spare, api.SubscriptionConfig{Structure: s, Join: true})
		first.propose("b", 10)
		c.Wait(6*time.Minute, "all changes there", func() bool { return late.count() == 20 })
	})
}
