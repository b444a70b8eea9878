//go:build system

package procrig

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// votersOf returns the nodes that vote in a structure, its leader first.
func votersOf(r *Rig, s *Structure) []*Node {
	r.t.Helper()
	leader := r.Leader(s)
	st, err := leader.Status()
	if err != nil {
		r.t.Fatal(err)
	}
	x, _ := st.Structure(s.ID)
	others := slices.DeleteFunc(r.Others(leader), func(n *Node) bool { return !slices.Contains(x.Voters, n.ID) })
	return append([]*Node{leader}, others...)
}

// TestScaleIn sends SIGTERM to all three voters of a structure at once, and deletes their directories.
func TestScaleIn(t *testing.T) {
	long.Only(t)
	r, s, subs := begin(t, Options{DataCenters: slices.Repeat([]string{"dc1"}, 6), Direct: true})
	r.Nodes[0].WaitHealthy(2 * time.Minute)
	voters := votersOf(r, s)
	healed := r.Fault("nodes %v stop", numbers(voters))
	r.Terminate(voters...)
	for _, n := range voters {
		if strings.Contains(n.Log(), "keep this node's disk") {
			t.Errorf("node %d has given up on a structure", n.Number)
		}
		n.Wipe()
	}
	staying := r.Others(voters...)
	r.More(50, of(subs, staying...)...)
	healed()
	staying[0].Subscribe(r.Allocate(staying[0], 3)) // the catalog has its quorum too
	finish(t, r)
}

// TestReleaseBesideAScaleIn stops two of a structure's three voters, while the third and the spare node run the last release.
func TestReleaseBesideAScaleIn(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	for name, oldLeads := range map[string]bool{"its leader moves the votes": true, "it takes a vote": false} {
		t.Run(name, func(t *testing.T) {
			r, s, subs := begin(t, Options{DataCenters: []string{"dc1", "dc2", "dc3", "dc4"}, SharedKey: true, Direct: true})
			voters := votersOf(r, s)
			kept, stopping := voters[2], voters[:2]
			staying := r.Others(stopping...)
			for _, n := range staying {
				n.WaitHealthy(2 * time.Minute)
				n.Terminate()
				n.Binary = old
				subs = append(of(subs, r.Others(n)...), back(r, n, s))
			}
			kept.WaitHealthy(2 * time.Minute)
			if oldLeads {
				catalog(kept, "prefer", s, kept.DataCenter, nil)
				r.Wait(2*time.Minute, "the older node leads", func() (bool, string) { return r.Leader(s) == kept, "another one does" })
			}
			healed, began := r.Fault("nodes %v stop", numbers(stopping)), time.Now()
			// The first leader stops last, so that the subtest decides which release moves the vote.
			r.Terminate(stopping[1])
			r.Terminate(stopping[0])
			namesIt := func(line string) bool {
				return strings.Contains(line, "keep this node's disk") && strings.Contains(line, s.ID)
			}
			warned := slices.ContainsFunc(strings.Split(stopping[0].Log()+stopping[1].Log(), "\n"), namesIt)
			if took := time.Since(began); warned || took >= 10*time.Second {
				t.Errorf("the stop took %v, and the log names the structure: %v", took, warned)
			}
			r.More(50, of(subs, staying...)...)
			for _, n := range stopping {
				n.Start()
				n.Subscribe(s)
			}
			healed()
			finish(t, r)
		})
	}
}
