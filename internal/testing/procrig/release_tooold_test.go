//go:build system

package procrig

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/released"
	"github.com/copycat-replication/copycat/internal/transport"
)

// tooOld is the newest release that this build refuses. The gate does not build it.
var tooOld = &variant{commit: released.Commit("0.13"), pkg: lastRelease.pkg}

func awaitLog(n *Node, text string) {
	n.rig.t.Helper()
	n.rig.Wait(time.Minute, fmt.Sprintf("node %d to log %q", n.Number, text), func() (bool, string) {
		log := n.Log()
		return strings.Contains(log, text), log
	})
}

func clusterOf(n *Node) string {
	n.rig.t.Helper()
	st, err := nodestatus.Ask(n.rig.t.Context(), n.Dir)
	if err != nil {
		n.rig.t.Fatal(err)
	}
	return st.ClusterID
}

// TestTooOldReleaseIsRefused begins a rolling upgrade that skips a release, under writes. The operator rolls that node
// back, and then takes the other way: all nodes stop, and start this build.
func TestTooOldReleaseIsRefused(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, tooOld)
	r, s, subs := begin(t, Options{SharedKey: true, Complaints: []string{"health condition raised"}}, func(r *Rig) {
		for _, n := range r.Nodes {
			n.Binary = old
		}
	})
	upgraded := r.Nodes[2]
	before, rest := members(r, s), of(subs, r.Others(upgraded)...)

	healed := r.Fault("node %d is upgraded alone", upgraded.Number)
	restartWith(upgraded, "")
	awaitLog(upgraded, transport.OlderVersionRemedy)
	awaitLog(upgraded, "kind=isolated")
	awaitLog(r.Leader(s, upgraded), transport.ErrNewerVersion.Error())
	r.More(20, rest...)
	upgraded.Terminate()
	upgraded.Binary = old
	back(r, upgraded, s)

	for _, n := range r.Nodes {
		n.Terminate()
		n.Binary = ""
	}
	for _, n := range r.Nodes {
		n.Start()
	}
	healed()
	for _, n := range r.Nodes {
		n.Subscribe(s)
	}
	if after := members(r, s); !maps.Equal(after, before) {
		t.Errorf("voters were replaced: %v, then %v", before, after)
	}
	finish(t, r)
}

func TestTooOldReleaseGetsNoSecondCluster(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, tooOld)
	t.Parallel()
	r := New(t, Options{Insecure: true, DataCenters: []string{"dc1", "dc1"}, Complaints: []string{"health condition raised"}, Seed: newSeed()})
	member, empty := r.Nodes[0], r.Nodes[1]
	member.Binary, empty.Bootstrap = old, true
	r.StartAll()
	awaitLog(empty, transport.OlderVersionRemedy)
	if got, want := clusterOf(empty), clusterOf(member); got != want {
		t.Errorf("the new node is in cluster %s, want %s", got, want)
	}
}

func TestTooOldReleaseBlocksAPromotion(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, tooOld)
	t.Parallel()
	r := New(t, Options{SharedKey: true, DataCenters: []string{"dc1", "dc2"}, Complaints: []string{"health condition raised"}, Seed: newSeed()})
	u := &upgrade{t: t, rig: r}
	primary, standby := r.Nodes[0], r.Nodes[1]
	primary.Binary, standby.Binary = old, old
	r.StartAll()
	u.setPrimary(primary, "dc1")
	u.awaitCopies(primary, []*Node{standby})
	restartWith(standby, "")
	p, err := nodestatus.Promote.Call(t.Context(), standby.Dir, nodestatus.PromoteRequest{OtherSiteStopped: true})
	if refusal := string(p.Refusal); err != nil || !strings.Contains(refusal, primary.ID) || !strings.Contains(refusal, transport.OlderVersionRemedy) {
		t.Errorf("the refusal is %q: %v", refusal, err)
	}
}
