//go:build system

package procrig

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseFeatureLevel asks for timers and a session TTL at each stage of a rolling upgrade, while
// plain subscribers write. Afterwards a node of the first release asks for a replica of the raised structure.
func TestReleaseFeatureLevel(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, releases["0.1"])
	t.Parallel()
	r := New(t, Options{DataCenters: []string{"dc1", "dc2", "dc3", "dc1"}, Complaints: []string{"written by a newer version"}, Seed: newSeed()})
	voters, late := r.Nodes[:3], r.Nodes[3]
	for _, n := range r.Others(voters[2]) {
		n.Binary = old
	}
	for _, n := range voters {
		n.Start()
	}
	r.AwaitAlive(3)
	plain, raised := r.Allocate(voters[0], 3), r.Allocate(voters[0], 3)
	r.AwaitVoters(plain, 3)
	r.AwaitVoters(raised, 3)
	for _, n := range voters {
		n.Subscribe(plain).Load(pace)
	}
	expect := func(s *Structure, fired int, outdated ...*Node) {
		t.Helper()
		r.Wait(time.Minute, "gossip to have the versions", func() (bool, string) {
			var got timedResult
			if err := voters[2].call("timed", timedRequest{ID: s.ID}, &got); err != nil {
				t.Fatal(err)
			}
			named := !slices.ContainsFunc(outdated, func(n *Node) bool { return !slices.Contains(got.Upgrade, n.ID) })
			if !named {
				t.Fatalf("an old node is not named: %+v", got)
			}
			return got.Fired == fired && len(got.Upgrade) == len(outdated), fmt.Sprintf("%+v", got)
		})
	}
	for i, n := range voters[:2] {
		expect(plain, 0, voters[i:2]...)
		expect(raised, 0, voters[i:2]...)
		r.More(20, r.subscriptions()...)
		n.WaitHealthy(2 * time.Minute) // no old replica has stopped
		n.Terminate()
		n.Binary = ""
		back(r, n, plain)
	}
	expect(raised, 1)

	r.More(20, back(r, late, plain))
	late.Subscribe(raised)
	r.Wait(time.Minute, "the leader to log why the old node gets no replica", func() (bool, string) {
		log := r.Leader(raised).Log()
		return strings.Contains(log, "upgrade nodes ["+late.ID+"]"), log
	})
	if got := members(r, raised); len(got) != 3 {
		t.Errorf("members %v", got)
	}
	expect(raised, 2)
	late.Kill()
	back(r, late, plain)

	// A downgrade stops only the raised structure's replica, and an upgrade brings it back.
	voters[0].Terminate()
	voters[0].Binary = old
	r.More(20, back(r, voters[0], plain))
	r.Wait(time.Minute, "the downgraded replica to stop", func() (bool, string) {
		log := voters[0].Log()
		return strings.Contains(log, "written by a newer version"), log
	})
	voters[0].Terminate()
	voters[0].Binary = ""
	back(r, voters[0], plain)
	expect(raised, 3)
	voters[0].WaitHealthy(2 * time.Minute)
	finish(t, r)
}
