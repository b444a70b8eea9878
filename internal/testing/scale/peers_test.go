//go:build system

package scale

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

func TestKilledJobsDelayNoNewOne(t *testing.T) {
	long.Only(t)
	const jobs, machines, limit = 30, 8, 5 * time.Second
	// In a data center of their own, the killed jobs are the nearest sources of a snapshot.
	for _, dataCenter := range []string{"dc1", "clients"} {
		t.Run(dataCenter, func(t *testing.T) {
			simulate(t, func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 20 }, func(t *testing.T, c *virtual.Cluster) {
				put(t, c.Node(0))
				for range machines {
					addJob(c, dataCenter, true)
				}
				var longest time.Duration
				for i := range jobs {
					began, machine := time.Now(), voters+i%machines
					check(t, c.Start(machine))
					put(t, c.Node(machine))
					wait := time.Since(began)
					if longest = max(longest, wait); wait > limit {
						t.Errorf("job %d waited %v for its first commit", i, wait)
					}
					time.Sleep(time.Second)
					c.Wipe(machine)
				}
				t.Log("longest wait:", longest)
			})
		})
	}
}

func TestLeaderAvoidsALossyNodeOfThePreferredDataCenter(t *testing.T) {
	long.Only(t)
	const preferred = 0
	for _, inbound := range []bool{true, false} {
		t.Run(fmt.Sprint("inbound loss too: ", inbound), func(t *testing.T) {
			simulate(t, nil, func(t *testing.T, c *virtual.Cluster) {
				m, id := put(t, c.Node(1)), copycat.NamedID("map")
				check(t, c.Node(1).AlterDataStructure(t.Context(), id, copycat.WithPreferredDataCenter("dc1")))
				isLeader := func(node int) bool {
					s, _ := c.Node(node).DataStructureStatus(id)
					return s.Role == "leader"
				}
				leads := func() bool { return isLeader(preferred) }
				// A leader that has only lost its quorum may win the next election.
				isReplaced := func() bool { return !leads() && (isLeader(1) || isLeader(2)) }
				write := func(d time.Duration, stop func() bool) bool {
					for end := time.Now().Add(d); time.Now().Before(end) && !stop(); time.Sleep(500 * time.Millisecond) {
						_, err := m.Put(t.Context(), "key", 1)
						check(t, err)
					}
					return stop()
				}
				if !write(time.Minute, leads) {
					t.Fatal("the preferred node does not lead")
				}
				heal := c.Degrade("the preferred node's traffic", memnet.Quality{Loss: 0.2}, func(from, to int) bool {
					return from == preferred || inbound && to == preferred
				})
				if !write(time.Minute, isReplaced) {
					t.Fatal("the lossy node keeps the lead")
				}
				if write(2*time.Minute, leads) {
					t.Error("the lead has returned to the lossy node")
				}
				heal()
				if time.Sleep(3 * time.Minute); !leads() { // the group quiesces meanwhile
					t.Error("the lead has not returned after the loss ended")
				}
			})
		})
	}
}
