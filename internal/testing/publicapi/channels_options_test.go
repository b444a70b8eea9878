package publicapi

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// machineWrapper hides the optional methods of each state machine from the node.
type machineWrapper struct{ copycat.CopyCat }

func (w machineWrapper) Subscribe(id *copycat.ID, m copycat.StateMachine) (*copycat.Subscription, error) {
	return w.CopyCat.Subscribe(id, struct{ copycat.StateMachine }{m})
}

func TestChannelsOptions(t *testing.T) {
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		cc := c.Node(0)
		expectNamed(t, rig.Err(openText(ctx, cc, copycat.WithEarlyExpiry())), copycat.ErrInvalidOptions, "WithEarlyExpiry")
		expectNamed(t, rig.Err(openText(ctx, cc, copycat.WithSessionTTL(time.Minute))), copycat.ErrInvalidOptions, "WithSessionTTL")
		expectNamed(t, rig.Err(openText(ctx, cc, copycat.WithFeed(copycat.NewFeed[int](1)))), copycat.ErrInvalidOptions, "WithFeed")
		rig.Is(t, rig.Err(copycat.SubscribeToDataStructureWith(ctx, cc, nil, nil)), copycat.ErrMalformedID)
		existing := rig.Must(copycat.Existing(cc))(t)
		rig.Is(t, rig.Err(openText(ctx, existing)), copycat.ErrUnknownStructure)

		brief, cancel := context.WithCancel(ctx)
		a := runText(brief, t, struct{ copycat.CopyCat }{cc}, nil, copycat.WithAllocation(copycat.WithVoters(1)))
		cancel()
		rig.Is(t, rig.Err(openText(brief, cc)), context.Canceled)
		spell(ctx, t, a.Channels, "a")
		st, _ := cc.DataStructureStatus(textID)
		rig.Equal(t, len(st.Voters), 1)
		rig.Is(t, rig.Err(openText(ctx, machineWrapper{cc})), errors.ErrUnsupported)
		rig.Equal(t, runText(ctx, t, existing).current(ctx, t), "a")
		c.Stop(0)
		rig.Is(t, rig.Err(openText(ctx, cc)), copycat.ErrClosed)
	})
}

func TestChannelsWithKeyrings(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		ring := rig.Must(copycat.NewKeyring(1, []byte(alphabet+"123456")))(t)
		encrypted := rig.Must(copycat.Encrypted(c.Node(0), ring))(t)
		spell(ctx, t, openWriter(ctx, t, encrypted), alphabet)
		rig.Equal(t, runText(ctx, t, c.Node(0), copycat.WithKeyring(ring)).current(ctx, t), alphabet)
		awaitTextSnapshot(ctx, t, c.Node(0))
		spell(ctx, t, openWriter(ctx, t, encrypted), "!")
		rig.Equal(t, runText(ctx, t, encrypted).current(ctx, t), alphabet+"!")

		var backup bytes.Buffer
		rig.Must(copycat.Backup(ctx, c.Node(0), &backup, copycat.BackupOptions{}))(t)
		rig.Equal(t, bytes.Contains(backup.Bytes(), []byte(alphabet[:10])), false)
		wrong := rig.Must(copycat.NewKeyring(1, []byte(alphabet+"654321")))(t)
		rig.Is(t, rig.Err(openText(ctx, c.Node(0), copycat.WithKeyring(wrong))), copycat.ErrWrongKey)
		rig.Is(t, runText(ctx, t, c.Node(0)).ReadBarrier(ctx), copycat.ErrKeyMissing)
	}, snapshotOften)
}

func TestChannelsAllowStale(t *testing.T) {
	long.Medium(t)
	ring := rig.Must(copycat.NewKeyring(1, []byte(alphabet+"123456")))(t)
	for name, opt := range map[string]copycat.SubscribeOption{"plain": nil, "encrypted": copycat.WithKeyring(ring)} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				spell(ctx, t, runText(copycat.AllowStale(ctx), t, c.Node(0), opt).Channels, alphabet)
				awaitTextSnapshot(ctx, t, c.Node(0))
				for node := range 3 {
					c.Stop(node)
				}
				a := rig.Must(openText(copycat.AllowStale(ctx), c.Start(0), opt))(t)
				rig.Is(t, a.Read(forASecond(t), copycat.LocalRead), context.DeadlineExceeded)
				go a.loop(time.Millisecond)
				rig.Is(t, a.Read(ctx, copycat.LocalRead), nil)
				rig.Equal(t, a.local(), alphabet)
				rig.Is(t, a.ReadBarrier(forASecond(t)), context.DeadlineExceeded)
			}, snapshotOften)
		})
	}
}

func TestKeeperPublishesChannelsOnceTheyAreCurrent(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		kept := rig.Must(copycat.KeepOpen(ctx, c.Node(0), func(ctx context.Context, cc copycat.CopyCat) (*textCopy, error) {
			a, err := openText(ctx, cc)
			if err == nil {
				go a.loop(2 * time.Second)
			}
			return a, err
		}))(t)
		writer := rig.Must(copycat.KeepOpen(ctx, c.Node(0), func(ctx context.Context, cc copycat.CopyCat) (*copycat.Channels, error) {
			return copycat.SubscribeToDataStructureWith(ctx, cc, textID, nil)
		}))(t)
		old := rig.Must(kept.Get(ctx))(t)
		spell(ctx, t, old.Channels, "abc")
		undo := undoPoint(ctx, t, c.Node(0))
		spell(ctx, t, old.Channels, "d")
		undo("text")
		rig.Equal(t, rig.Must(kept.Get(ctx))(t).local(), "abc")
		spell(ctx, t, rig.Must(writer.Get(ctx))(t), "e")
		rig.Equal(t, rig.Must(kept.Get(ctx))(t).current(ctx, t), "abce")
		rig.Is(t, kept.Close(ctx), nil)
	})
}

func TestKeeperReopensChannelsWhoseLoopDoesNotRun(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		kept := rig.Must(copycat.KeepOpen(ctx, c.Node(0), func(ctx context.Context, cc copycat.CopyCat) (*textCopy, error) {
			return openText(ctx, cc)
		}))(t)
		old := rig.Must(kept.Get(ctx))(t)
		spell(ctx, t, openWriter(ctx, t, c.Node(0)), "abc")
		undoPoint(ctx, t, c.Node(0))("text")
		next := rig.Must(kept.Get(ctx))(t)
		rig.Is(t, old.Err(), copycat.ErrDeleted)
		next.take(<-next.Commits())
		rig.Equal(t, next.local(), "a")
		rig.Is(t, kept.Close(ctx), nil)
		rig.Is(t, next.Err(), copycat.ErrClosed)
	})
}
