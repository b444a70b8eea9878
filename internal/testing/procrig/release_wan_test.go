//go:build system

package procrig

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
)

// TestReleaseAcrossAWAN runs what only distant nodes do beside the last release.
// Learners join together, writers in two data centers send bulk, and the leader shuts down.
// Voters and learners have both versions.
func TestReleaseAcrossAWAN(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	t.Run("this build leads", func(t *testing.T) { acrossAWAN(t, "", old) })
	t.Run("the release leads", func(t *testing.T) { acrossAWAN(t, old, "") })
}

// acrossAWAN takes the binary of the leader, and that of the other version.
func acrossAWAN(t *testing.T, leading, other string) {
	const change, bulk, oneWay = 16 << 10, 128, 15 * time.Millisecond
	r := New(t, Options{
		SharedKey: true, DataCenters: []string{"dc1", "dc2", "dc3", "dc1", "dc2", "dc3"}, SnapshotEntries: 100_000, Size: change, Seed: newSeed(),
	})
	separateSites(r, oneWay)
	voters, joiners := r.Nodes[:3], r.Nodes[3:]
	for i, n := range r.Nodes {
		n.Binary = [...]string{leading, other}[i%2]
	}
	for _, n := range voters {
		n.Start()
	}
	r.AwaitAlive(len(voters))
	s := r.Allocate(voters[0], len(voters))
	r.AwaitVoters(s, len(voters))
	r.StartAll()

	var joining sync.WaitGroup
	for _, n := range joiners {
		joining.Go(func() {
			if _, err := n.TrySubscribe(s); err != nil {
				t.Error(err)
			}
		})
	}
	joining.Wait()
	written := 0
	write := func(sub *Subscription, count int) {
		if err := sub.Propose(count); err != nil {
			t.Fatal(err)
		}
		written += count
		r.Wait(2*time.Minute, "all subscribers have the changes", func() (bool, string) {
			for _, sub := range r.subscriptions() {
				if st, err := sub.State(); err != nil || st.Len != written {
					return false, fmt.Sprintf("node %d: %+v, %v", sub.Node.Number, st, err)
				}
			}
			return true, ""
		})
	}
	beside, away := voters[0].Subscribe(s), voters[1].Subscribe(s)
	write(beside, bulk)
	write(away, bulk)

	leader := r.Leader(s)
	healed := r.Fault("node %d shuts down", leader.Number)
	leader.Terminate()
	write(joiners[1].subs[0], 1)
	healed()
	if leader.Binary == "" && !strings.Contains(leader.Log(), "this node shuts down") {
		t.Errorf("node %d has not transferred its leadership", leader.Number)
	}
	finish(t, r)
}

// separateSites delays all links between data centers.
func separateSites(r *Rig, oneWay time.Duration) {
	for _, from := range r.Nodes {
		for _, to := range r.Nodes {
			if from.DataCenter != to.DataCenter {
				r.Net.Set(netproxy.Node(from.Number), netproxy.Node(to.Number), netproxy.Link{Delay: oneWay})
			}
		}
	}
}
