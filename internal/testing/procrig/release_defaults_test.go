//go:build system

package procrig

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	upgrades "github.com/copycat-replication/copycat/internal/node/cluster/upgrade"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseDelaysTheNewDefaults writes to an event log with consumers, and to a store with idempotency keys. Neither
// is raised before the upgrade is final, nor while a subscriber that was rolled back too late runs the last release.
func TestReleaseDelaysTheNewDefaults(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	u := &upgrade{t: t, rig: New(t, Options{SnapshotEntries: 10, Seed: newSeed()})}
	nodes := u.rig.Nodes
	for _, n := range nodes {
		n.Binary = old
	}
	restart := func(binary string, some ...*Node) {
		for _, n := range some {
			n.WaitHealthy(2 * time.Minute)
			restartWith(n, binary)
			u.rig.AwaitAlive(len(nodes))
		}
	}
	writeFromEach := func() (raised string) {
		for _, n := range nodes {
			u.writeAndCompare(n, u.rig.Others(n)...)
			u.useLevel3(n)
		}
		for _, s := range u.survey(nodes[0]).Structures {
			if s.Level != nil && *s.Level == upgrades.LastGated {
				raised += fmt.Sprintf("%s (%s) ", s.Name, s.Kind)
			}
		}
		return raised
	}
	expectNoRaise := func(stage string) {
		if raised := writeFromEach(); raised != "" {
			t.Fatalf("%s: %swere raised", stage, raised)
		}
	}

	u.rig.StartAll()
	if _, err := nodestatus.ChangeUpgrade.Call(t.Context(), nodes[0].Dir, nodestatus.UpgradeChange{Hold: true}); err != nil {
		t.Fatal(err)
	}
	writeFromEach()
	restart("", nodes...)
	expectNoRaise("in the open upgrade")
	if got := u.survey(nodes[0]).Upgrade; !got.Open || !got.Held {
		t.Fatalf("%+v, want an open upgrade with the release's hold", got)
	}

	u.finalize(nodes[0])
	restart(old, nodes[2])
	expectNoRaise("beside the release")

	restart("", nodes[2])
	u.rig.Wait(2*time.Minute, "the raises", func() (bool, string) {
		raised := writeFromEach()
		return strings.Contains(raised, "read (eventlog)") && strings.Contains(raised, "store"), raised
	})
	for _, n := range nodes {
		n.WaitHealthy(2 * time.Minute)
	}
}
