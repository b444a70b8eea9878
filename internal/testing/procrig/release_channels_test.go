//go:build system

package procrig

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseSharesChannels runs every kind of subscriber on one upgraded node, beside two nodes of the last release.
// Each version leads once.
func TestReleaseSharesChannels(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	t.Run("this build leads", func(t *testing.T) { shareChannels(t, old, 0) })
	t.Run("the release leads", func(t *testing.T) { shareChannels(t, old, 1) })
}

func shareChannels(t *testing.T, old string, leader int) {
	r, s, subs := begin(t, Options{SharedKey: true, SnapshotEntries: 200}, func(r *Rig) { r.Nodes[1].Binary, r.Nodes[2].Binary = old, old })
	upgraded, follower := r.Nodes[0], r.Nodes[2]
	lead(r, s, r.Nodes[leader], follower)

	// The only copy is on a follower, and has the newest session, so the leader prefers the writers as producers.
	writers := []*Subscription{upgraded.SubscribeAs(s, NilProvider), upgraded.SubscribeAs(s, Stub)}
	oldReader := follower.Subscribe(s)
	oldReader.Load(pace)
	r.More(20, oldReader)
	for _, sub := range subs {
		sub.Unsubscribe()
	}
	writeUntilSnapshot(r, s, writers...)
	writers[1].Unsubscribe()
	// If the stub has left with a request pending, a leader of 0.14 skips the oldest session, and would wait minutes for
	// the readers that pause below. A snapshot ends that search.
	awaitNewSnapshot(r, s)

	// The handles load the release's snapshot.
	handles := []*Subscription{upgraded.SubscribeAs(s, Handle), upgraded.SubscribeAs(s, WorkerQueue)}
	plain := upgraded.SubscribeAs(s, Plain)
	r.More(20, handles...)
	if r.Leader(s) != upgraded { // a leader would ask its own paused reader for the snapshot, and wait 30 s
		pauseReaders(r, s, append(handles, plain)...)
	}

	// The release loads a handle's snapshot.
	plain.Unsubscribe()
	oldReader.Unsubscribe()
	writeUntilSnapshot(r, s, append(handles, writers[0])...)
	if troubles := stateOf(writers[0]).Troubles; len(troubles) > 0 {
		t.Errorf("the subscriber without a provider: %q", troubles)
	}
	writers[0].Unsubscribe()
	for _, n := range r.Others(upgraded) {
		n.Subscribe(s)
	}
	finish(t, r)
}

// writeUntilSnapshot has the writers propose until each node holds a snapshot with some of those changes.
func writeUntilSnapshot(r *Rig, s *Structure, writers ...*Subscription) {
	r.t.Helper()
	before := replicaOf(r.Leader(s), s).Commits
	for _, n := range r.Nodes {
		r.Wait(2*time.Minute, "a new snapshot", func() (bool, string) {
			for _, sub := range writers {
				if err := sub.Propose(5); err != nil {
					r.t.Fatal(err)
				}
			}
			x := replicaOf(n, s)
			return x.Snapshot > before, fmt.Sprintf("node %d: %+v", n.Number, x)
		})
	}
}

// pauseReaders stops one node's readers until a snapshot is further ahead of them than the usual tail of the log.
// They must then receive every change.
func pauseReaders(r *Rig, s *Structure, readers ...*Subscription) {
	r.t.Helper()
	const entries = 1500
	r.More(20, readers...)
	replaced := map[*Subscription]int{}
	for _, sub := range readers {
		replaced[sub] = stateOf(sub).Replaced
		sub.SetPaused(true)
	}
	n := readers[0].Node
	from := replicaOf(n, s).Commit
	r.Wait(2*time.Minute, "a long log", func() (bool, string) {
		x := replicaOf(n, s)
		return x.Commit > from+entries, fmt.Sprintf("%+v", x)
	})
	awaitNewSnapshot(r, s)
	commits := int(replicaOf(n, s).Commits)
	for _, sub := range readers {
		sub.SetPaused(false)
		r.Wait(2*time.Minute, "the reader catches up", func() (bool, string) {
			st := stateOf(sub)
			return st.Len >= commits, fmt.Sprintf("%+v", st)
		})
		if missed := stateOf(sub).Replaced - replaced[sub]; missed > 0 {
			r.t.Errorf("a snapshot has replaced %d changes for subscription %d", missed, sub.number)
		}
	}
}

func replicaOf(n *Node, s *Structure) StructureState {
	n.rig.t.Helper()
	st, err := n.Status()
	if err != nil {
		n.rig.t.Fatal(err)
	}
	x, _ := st.Structure(s.ID)
	return x
}

func stateOf(sub *Subscription) SubscriptionState {
	sub.Node.rig.t.Helper()
	st, err := sub.State()
	if err != nil {
		sub.Node.rig.t.Fatal(err)
	}
	return st
}
