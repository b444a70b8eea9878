//go:build system

package compat

import (
	"context"
	"errors"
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

func (c *cluster) expectBlockedBy(node int, err error) {
	c.t.Helper()
	blocked, ok := errors.AsType[*copycat.UpgradeError](err)
	if !ok {
		c.t.Fatalf("got %v, want an UpgradeError", err)
	}
	rig.Equal(c.t, blocked.Nodes, []string{c.Node(node).Status().NodeID})
}

func TestListBesideAnOlderNode(t *testing.T) {
	runFrom(t, beforeLists, 3, func(t *testing.T, c *cluster) {
		c.restartAt(build, 0, 1)
		ctx, cc, plain, listed := t.Context(), c.Node(0), copycat.NamedID("plain"), copycat.NamedID("listed")
		rig.Equal(t, cc.Status().Upgrade, copycat.UpgradeStatus{FinalLevel: beforeLists})
		list, noList := copycat.WithVoterDataCenters(voterList...), copycat.WithVoterDataCenters()

		rig.Is(t, cc.CreateDataStructure(ctx, plain, noList), nil)
		c.expectBlockedBy(2, cc.CreateDataStructure(ctx, listed, list))
		c.expectBlockedBy(2, cc.AlterDataStructure(ctx, plain, list))
		rig.Is(t, cc.AlterDataStructure(ctx, plain, noList), nil)
		c.expectList("plain", 0, nil)

		c.restartAt(build, 2)
		rig.Is(t, cc.AlterDataStructure(ctx, plain, noList), nil)
		c.expectList("plain", 0, nil)
		rig.Equal(t, c.survey(0).Upgrade.RollbackLevel, beforeLists)

		rig.Is(t, cc.CreateDataStructure(ctx, listed, list), nil)
		c.expectList("listed", beforeLists+1, voterList)
		c.expectText(c.survey(0).Upgrade.Rollback, "needs a release of feature level 4")
		c.expectFinal(beforeLists)
	})
}

// A structure without a list would give the node its voter when it returns.
func TestCreationWithAListWaitsForAnOlderNodeThatIsDown(t *testing.T) {
	runFrom(t, beforeLists, 3, func(t *testing.T, c *cluster) {
		c.restartAt(build, 0, 1)
		older := c.Node(2).Status().NodeID
		c.Crash(2)
		time.Sleep(30 * time.Second)
		create := func(ctx context.Context) error {
			return c.Node(0).CreateDataStructure(ctx, copycat.NamedID("listed"), copycat.WithVoterDataCenters(voterList...))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		err := create(ctx)
		rig.Is(t, err, copycat.ErrUpgradeRequired)
		c.expectText(err.Error(), older)

		waiting := rig.Go(func() (struct{}, error) { return struct{}{}, create(t.Context()) })
		time.Sleep(time.Second)
		c.restartAt(build, 2)
		rig.Is(t, rig.Err(waiting()), nil)
		c.expectList("listed", beforeLists+1, voterList)
	})
}
