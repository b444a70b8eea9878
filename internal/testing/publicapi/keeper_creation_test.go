package publicapi

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/kv"
)

// A program that creates its structures in open must not put an empty one in place of one that an undo has deleted.
func TestReopeningCreatesNothing(t *testing.T) {
	creations := map[string]func(context.Context, copycat.CopyCat, *copycat.ID) error{
		"created": func(ctx context.Context, cc copycat.CopyCat, id *copycat.ID) error {
			return cc.CreateDataStructure(ctx, id)
		},
		"imported": func(ctx context.Context, cc copycat.CopyCat, id *copycat.ID) error {
			return copycat.CreateFromSnapshot(ctx, cc, id, strings.NewReader(""), 0)
		},
	}
	for name, create := range creations {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				kept := rig.Must(copycat.KeepOpen(ctx, c.Node(0), func(ctx context.Context, cc copycat.CopyCat) (*register, error) {
					if err := create(ctx, cc, registerID); err != nil && !errors.Is(err, copycat.ErrExists) {
						return nil, err
					}
					return openRegister(ctx, cc)
				}))(t)
				rig.Must(rig.Must(kept.Get(ctx))(t).Propose(ctx, "kept"))(t)
				undo := undoPoint(ctx, t, c.Node(0))
				rig.Is(t, c.Node(0).DeleteDataStructure(ctx, registerID), nil)
				time.Sleep(time.Second)
				rig.Is(t, rig.Err(kept.Get(copycat.RequireQuorum(ctx))), copycat.ErrDeleted)

				undo("register")
				rig.Equal(t, readLocally(t, rig.Must(kept.Get(ctx))(t)), "kept")
			})
		})
	}
}

// The node has a replica when the call begins, and sets it aside while the call waits.
func TestExistingWhileANodeFollowsAPromotion(t *testing.T) {
	long.Medium(t)
	inTwoSites(t, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		abandonRegister(ctx, t, c)
		expectNoRegisterAfterHealing(ctx, t, c)
	})
}

// Gossip goes on naming the crashed node as a holder of the abandoned structure.
func TestExistingIgnoresASilentHolderOfAnAbandonedHistory(t *testing.T) {
	long.Medium(t)
	inTwoSites(t, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		abandonRegister(ctx, t, c)
		c.Crash(1)
		expectNoRegisterAfterHealing(ctx, t, c)
	})
}

// abandonRegister cuts the sites apart, creates the register in the primary one, and promotes the standby.
func abandonRegister(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
	time.Sleep(10 * time.Second)
	for _, link := range [][2]int{{0, 2}, {0, 3}, {1, 2}, {1, 3}} {
		c.SetLatency(link[0], link[1], 25*time.Millisecond)
		c.Cut(link[0], link[1])
	}
	time.Sleep(15 * time.Second)
	rig.Must(rig.Must(openRegister(ctx, c.Node(0)))(t).Propose(ctx, "never crossed"))(t)
	rig.Must(copycat.Promote(ctx, c.Node(2), copycat.PromoteOptions{}))(t)
}

func expectNoRegisterAfterHealing(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
	c.Heal()
	timelines := rig.Must(node.Of(c.Node(0)))(t).Structures().Peers.Timelines
	for !timelines.Behind() {
		rig.Is(t, ctx.Err(), nil)
		time.Sleep(5 * time.Millisecond)
	}
	rig.Is(t, rig.Err(openRegister(ctx, rig.Must(copycat.Existing(c.Node(0)))(t))), copycat.ErrUnknownStructure)
}

// The standby learns of the new incarnation before it has any of its data.
func TestPromotionDoesNotEmptyARestoredStructure(t *testing.T) {
	long.Medium(t)
	for name, scene := range map[string]struct {
		siteSize int
		target   string
	}{"replaced": {1, "orders"}, "restored under a new name": {2, "copy"}} {
		inSites := func(cfg *copycat.Config) {
			isPrimary := cfg.DataCenter == "dc1" || (cfg.DataCenter == "dc2" && scene.siteSize == 2)
			cfg.DataCenter = map[bool]string{true: "oslo", false: "rome"}[isPrimary]
		}
		t.Run(name, func(t *testing.T) {
			simulate(t, 2*scene.siteSize, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				primary, standby := c.Node(0), c.Node(scene.siteSize)
				rig.Is(t, copycat.SetPrimaryDataCenter(ctx, primary, "oslo"), nil)
				for a := range scene.siteSize {
					for b := range scene.siteSize {
						c.SetLatency(a, scene.siteSize+b, 25*time.Millisecond)
					}
				}
				rig.Must(rig.Must(kv.Open[int](ctx, primary, "orders"))(t).Put(ctx, "key", 7))(t)
				var backup bytes.Buffer
				rig.Must(copycat.Backup(ctx, primary, &backup, copycat.BackupOptions{}))(t)
				time.Sleep(20 * time.Second)
				target := copycat.NamedID(scene.target)
				restore := copycat.RestoreStructure
				if scene.target == "orders" {
					restore = copycat.ReplaceStructure
				}
				rig.Must(restore(ctx, primary, bytes.NewReader(backup.Bytes()), target, copycat.RestoreOptions{}))(t)
				time.Sleep(30 * time.Millisecond)
				for i := range scene.siteSize {
					c.Crash(i)
				}
				time.Sleep(10 * time.Second)

				rig.Is(t, rig.Err(copycat.Promote(ctx, standby, copycat.PromoteOptions{})), copycat.ErrPromotionRefused)
				rig.Must(copycat.Promote(ctx, standby, copycat.PromoteOptions{Force: true}))(t)
				catalog := rig.Must(node.Of(standby))(t).Structures().Catalog
				lost := rig.Must(catalog.Locate(ctx, *target))(t)
				rig.Is(t, catalog.GiveUpLost(ctx, *target, lost.Incarnation.Birth), nil) // as copycat forget does
				rig.Must(restore(ctx, standby, bytes.NewReader(backup.Bytes()), target, copycat.RestoreOptions{}))(t)
				rig.Equal(t, rig.Must(rig.Must(kv.Open[int](ctx, standby, scene.target))(t).Get(ctx, "key"))(t).Value, 7)
			}, inSites)
		})
	}
}

// A promotion may have lost the caller's writes. That the name has a new structure since does not confirm them.
func TestAwaitStandbyAfterAPromotionAndARecreation(t *testing.T) {
	long.Medium(t)
	inTwoSites(t, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		orders := copycat.NamedID("orders")
		rig.Must(rig.Must(kv.Open[int](ctx, c.Node(3), "orders"))(t).Put(ctx, "key", 7))(t)
		rig.Is(t, copycat.AwaitStandby(ctx, c.Node(3), orders), nil)
		promoteStandby(ctx, t, c)
		rig.Is(t, c.Node(2).DeleteDataStructure(ctx, orders), nil)
		rig.Is(t, c.Node(2).CreateDataStructure(ctx, orders), nil)
		rig.Must(kv.Open[int](ctx, c.Node(2), "orders"))(t)
		c.Start(0)
		c.Start(1)
		rig.Is(t, copycat.AwaitStandby(ctx, c.Node(2), orders), nil)
		rig.Is(t, copycat.AwaitStandby(ctx, c.Node(3), orders), copycat.ErrRebuilt)
	})
}
