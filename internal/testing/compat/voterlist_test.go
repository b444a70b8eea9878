//go:build system

package compat

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// beforeLists is the last feature level without a list of data centers for the voters.
const beforeLists = 3

var voterList = []string{"dc3", "dc1"}

func (c *cluster) expectList(name string, level uint32, list []string) {
	c.t.Helper()
	time.Sleep(settle)
	for _, p := range c.Running() {
		s, held := p.Node.DataStructureStatus(copycat.NamedID(name))
		rig.Equal(c.t, held, true)
		rig.Equal(c.t, s.FeatureLevel, level)
		rig.Equal(c.t, s.Options.VoterDataCenters, list)
	}
}

func TestListAfterAnUpgradeFromBeforeLists(t *testing.T) {
	runFrom(t, beforeLists, 3, func(t *testing.T, c *cluster) {
		c.restartAt(build, 0, 1, 2)
		ctx, cc, plain, listed := t.Context(), c.Node(0), copycat.NamedID("plain"), copycat.NamedID("listed")
		rig.Equal(t, cc.Status().Upgrade.Open, true)
		list, noList := copycat.WithVoterDataCenters(voterList...), copycat.WithVoterDataCenters()

		rig.Is(t, cc.CreateDataStructure(ctx, plain, noList), nil)
		rig.Is(t, cc.AlterDataStructure(ctx, plain, noList), nil)
		c.expectList("plain", 0, nil)

		rig.Is(t, cc.CreateDataStructure(ctx, listed, list), nil)
		c.expectList("listed", beforeLists+1, voterList)
		c.expectText(c.survey(0).Upgrade.Rollback, "can go back to a release of feature level 6")
		c.expectFinal(beforeLists)
	})
}
