//go:build system

package procrig

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
)

// TestReleaseRollingUpgrade takes three nodes from the last release to this build under writes. With
// each mix of versions, both lead, take snapshots, and create and delete structures. One node is
// rolled back on the way.
func TestReleaseRollingUpgrade(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	r, s, subs := begin(t, Options{SharedKey: true, SnapshotEntries: 100}, func(r *Rig) {
		for _, n := range r.Nodes {
			n.Binary = old
		}
	})
	before := members(r, s)
	restart := func(n *Node, stop func(*Node), binary string) {
		n.WaitHealthy(2 * time.Minute)
		id, rest := n.ID, of(subs, r.Others(n)...)
		stop(n)
		n.Binary = binary
		r.More(20, rest...)
		subs = append(rest, back(r, n, s))
		if n.ID != id {
			t.Errorf("node %s is %s after the change of version", id, n.ID)
		}
		n.WaitHealthy(2 * time.Minute)
	}
	first, second, last := r.Nodes[1], r.Nodes[2], r.Nodes[0]
	mixed := func(pairs ...[2]*Node) { // the leader, and a node of the other version
		for _, pair := range pairs {
			lead(r, s, pair[0], pair[1])
			awaitNewSnapshot(r, s)
			createAndDelete(r, pair[0], pair[1], s)
		}
	}

	restart(first, (*Node).Terminate, "")
	mixed([2]*Node{last, first}, [2]*Node{first, last})
	restart(second, (*Node).Kill, "")
	mixed([2]*Node{first, last}, [2]*Node{last, first})
	restart(second, (*Node).Terminate, old)
	restart(second, (*Node).Terminate, "")
	restart(last, (*Node).Terminate, "") // the leader
	if after := members(r, s); !maps.Equal(after, before) {
		t.Errorf("the upgrade replaced voters: %v, then %v", before, after)
	}
	finish(t, r)
}

// TestReleaseSnapshotTransfer has an empty node join a cluster of the other version, which is
// the only source of its snapshot, and then lead it.
func TestReleaseSnapshotTransfer(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	for name, binary := range map[string]struct{ cluster, joiner string }{"from the release": {cluster: old}, "to the release": {joiner: old}} {
		t.Run(name, func(t *testing.T) {
			requireRelease(t)
			t.Parallel()
			r := New(t, Options{SharedKey: true, SnapshotEntries: 100, Padding: 600 << 10, Seed: newSeed()})
			cluster, joiner := r.Nodes[:2], r.Nodes[2]
			s := r.Structure()
			var subs []*Subscription
			for _, n := range cluster {
				n.Binary = binary.cluster
				n.Start()
				sub := n.Subscribe(s)
				sub.Load(pace)
				subs = append(subs, sub)
			}
			r.More(20, subs...)
			awaitNewSnapshot(r, s)

			joiner.Binary = binary.joiner
			subs = append(subs, back(r, joiner, s))
			// A node's first subscription is a state machine, which loads only snapshots that it receives.
			if st, err := subs[2].State(); err != nil || st.Loads == 0 {
				t.Errorf("the new node loaded no snapshot: %+v, %v", st, err)
			}
			r.AwaitVoters(s, 3)
			lead(r, s, joiner, cluster[0])
			r.More(20, subs...)
			createAndDelete(r, joiner, cluster[0], s)
			finish(t, r)
		})
	}
}

// members returns the replicas of a structure as its leader has them; true marks a voter.
func members(r *Rig, s *Structure) map[uint64]bool {
	r.t.Helper()
	st, err := r.Leader(s).Status()
	if err != nil {
		r.t.Fatal(err)
	}
	x, _ := st.Structure(s.ID)
	return x.Members
}

// catalog sends a catalogRequest about a structure, and decodes the answer into result.
func catalog(n *Node, action string, s *Structure, dataCenter string, result any) {
	n.rig.t.Helper()
	id, err := copycat.ParseID(s.ID)
	if err == nil {
		err = n.call("catalog", catalogRequest{Action: action, ID: *id, DataCenter: dataCenter}, result)
	}
	if err != nil {
		n.rig.t.Fatalf("%s %s: %v", action, s.ID, err)
	}
}

// lead makes one of three nodes the leader of a structure that is being written, and has asker
// alter the options so that it stays. The option alone would take 30 s: so the third node is
// made to fall behind, and then only the wanted one can replace the isolated leader.
func lead(r *Rig, s *Structure, wanted, asker *Node) {
	r.t.Helper()
	for leader := r.Leader(s); leader != wanted; {
		healed := r.Fault("node %d takes the leadership from node %d", wanted.Number, leader.Number)
		r.Net.Isolate(netproxy.Node(r.Others(wanted, leader)[0].Number))
		r.More(20, wanted.subs...)
		r.Net.SetAll(netproxy.Link{})
		r.Net.Isolate(netproxy.Node(leader.Number))
		leader = r.Leader(s, leader)
		r.Net.SetAll(netproxy.Link{})
		healed()
		r.AwaitAlive(3)
		r.More(20, r.subscriptions()...)
	}
	catalog(asker, "prefer", s, wanted.DataCenter, nil)
}

// awaitNewSnapshot waits until each running node holds a snapshot that is newer than all it has committed now.
func awaitNewSnapshot(r *Rig, s *Structure) {
	r.t.Helper()
	commits := make(map[*Node]uint64)
	r.Wait(2*time.Minute, "a new snapshot on each node", func() (bool, string) {
		behind := ""
		for _, n := range r.running() {
			st, err := n.Status()
			if err != nil {
				return false, err.Error()
			}
			x, _ := st.Structure(s.ID)
			if _, seen := commits[n]; !seen {
				commits[n] = x.Commits
			}
			if x.Snapshot <= commits[n] {
				behind = fmt.Sprintf("node %d: %+v", n.Number, x)
			}
		}
		return behind == "", behind
	})
}

// createAndDelete has one node create a structure and another one delete it, while both
// subscribe. kept is the only other structure.
func createAndDelete(r *Rig, creator, deleter *Node, kept *Structure) {
	r.t.Helper()
	createAndDeleteWith(r, r.Allocate(creator, 3), creator, deleter, kept)
}

// createAndDeleteWith is createAndDelete for a structure that the creator's subscription may have to create.
func createAndDeleteWith(r *Rig, s *Structure, creator, deleter *Node, kept *Structure) {
	r.t.Helper()
	subs := []*Subscription{creator.Subscribe(s), deleter.Subscribe(s)}
	all := func(what string, ok func(SubscriptionState) bool) {
		r.t.Helper()
		r.Wait(2*time.Minute, what, func() (bool, string) {
			for _, sub := range subs {
				if st, err := sub.State(); err != nil || !ok(st) {
					return false, fmt.Sprintf("node %d: %+v, %v", sub.Node.Number, st, err)
				}
			}
			return true, ""
		})
	}
	listed := func(n *Node, want ...string) {
		r.t.Helper()
		var got []string
		catalog(n, "list", s, "", &got)
		if slices.Sort(want); !slices.Equal(got, want) {
			r.t.Errorf("node %d lists %v, want %v", n.Number, got, want)
		}
	}
	for _, sub := range subs {
		if err := sub.Propose(5); err != nil {
			r.t.Fatal(err)
		}
	}
	all("both nodes' changes", func(st SubscriptionState) bool { return st.Len == 10 })
	listed(deleter, kept.ID, s.ID)

	catalog(deleter, "delete", s, "", nil)
	all("the subscriptions end with ErrDeleted", func(st SubscriptionState) bool {
		return st.Ended && strings.Contains(strings.Join(st.Notices, "\n"), "deleted")
	})
	for _, sub := range subs {
		sub.Unsubscribe()
	}
	listed(creator, kept.ID)
	r.Wait(2*time.Minute, "the replicas are removed", func() (bool, string) {
		for _, n := range r.running() {
			st, err := n.Status()
			if x, held := st.Structure(s.ID); held || err != nil {
				return false, fmt.Sprintf("node %d: %+v, %v", n.Number, x, err)
			}
		}
		return true, ""
	})
}
