package publicapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

func (s *undoScene) undoWith(opt copycat.RestoreOptions) (copycat.BackupInfo, error) {
	return copycat.ReplaceStructure(s.ctx, s.Node(0), bytes.NewReader(s.backup), ordersID, opt)
}

// distant puts the first node far from the others, which widens the gap of an undo through it.
func (s *undoScene) distant() {
	s.SetLatency(0, 1, 60*time.Millisecond)
	s.SetLatency(0, 2, 60*time.Millisecond)
}

// awaitDeletion returns as soon as the last node knows that its handle has ended.
func (s *undoScene) awaitDeletion() {
	m := rig.Must(s.orders.Get(s.ctx))(s.t)
	for rig.Err(m.Get(s.ctx, "key")) == nil && virtual.Sleep(s.ctx, time.Millisecond) {
	}
}

func TestReplaceWithANodeDown(t *testing.T) {
	long.Medium(t)
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		s.Crash(1)
		for _, down := range []time.Duration{0, time.Minute} { // before and after gossip knows
			time.Sleep(down)
			err := s.undo(0)
			rig.Is(t, err, copycat.ErrNoNodes)
			rig.Equal(t, strings.Contains(err.Error(), "-allow-fewer-voters"), true)
			rig.Equal(t, s.value(), "bad")
		}
		rig.Is(t, s.Node(0).DeleteDataStructure(s.ctx, ordersID), nil)
		rig.Is(t, s.undo(0), copycat.ErrNoNodes) // the backup has three voters

		began := time.Now()
		info := rig.Must(s.undoWith(copycat.RestoreOptions{AllowFewerVoters: true}))(t)
		rig.Equal(t, strings.Contains(info.Shortfall, "1 of 3 voters"), true)
		rig.Equal(t, s.value(), "good")
		s.put("newer")
		rig.Equal(t, time.Since(began) < 10*time.Second, true)
		rig.Equal(t, rig.Must(s.undoWith(copycat.RestoreOptions{}))(t).Shortfall, "") // it has no redundancy to lose
	})
}

func TestReplaceReportsANodeThatDiesMeanwhile(t *testing.T) {
	long.Medium(t)
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		s.distant()
		call := rig.Go(func() (copycat.BackupInfo, error) { return s.undoWith(copycat.RestoreOptions{}) })
		s.awaitDeletion()
		s.Crash(1)
		if info := rig.Must(call())(t); info.Shortfall == "" {
			t.Error("the undo reports no shortfall")
		}
		rig.Equal(t, s.value(), "good")
		s.put("newer")
	})
}

func TestNameIsReservedOnlyDuringItsUndo(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		s.distant()
		call := rig.Go(func() (copycat.BackupInfo, error) { return s.undoWith(copycat.RestoreOptions{}) })
		s.awaitDeletion()
		rig.Is(t, s.Node(2).CreateDataStructure(s.ctx, ordersID), copycat.ErrExists)
		rig.Is(t, copycat.CreateFromSnapshot(s.ctx, s.Node(1), ordersID, strings.NewReader("x"), 1), copycat.ErrExists)
		rig.Equal(t, rig.Must(call())(t).Shortfall, "")
		rig.Equal(t, s.value(), "good")

		rig.Is(t, s.Node(2).DeleteDataStructure(s.ctx, ordersID), nil)
		rig.Equal(t, len(rig.Must(copycat.Backup(s.ctx, s.Node(1), io.Discard, copycat.BackupOptions{}))(t).Structures), 0)
		rig.Is(t, s.Node(2).CreateDataStructure(s.ctx, ordersID), nil)
	})
}

// A backup begins every few milliseconds, so the deletion falls before, into and after the listing.
func TestBackupBesideAnUndo(t *testing.T) {
	long.Medium(t)
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		s.distant()
		ctx, stop := context.WithCancel(s.ctx)
		var backups sync.WaitGroup
		backups.Go(func() {
			for virtual.Sleep(ctx, 70*time.Millisecond) {
				backups.Go(func() {
					var file bytes.Buffer
					_, err := copycat.Backup(s.ctx, s.Node(0), &file, copycat.BackupOptions{})
					if err == nil {
						_, err = copycat.VerifyBackup(s.ctx, &file, copycat.RestoreOptions{Structures: []copycat.ID{*ordersID}})
					}
					if err != nil {
						t.Error(err)
					}
				})
			}
		})
		err := s.undo(0)
		stop()
		backups.Wait()
		rig.Is(t, err, nil)
	})
}

func TestStuckKeeperIsACondition(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 1}, nil, func(t *testing.T, s *undoScene) {
		stuck := func() bool {
			return slices.ContainsFunc(s.Node(0).Status().Conditions, func(c copycat.Condition) bool {
				return c.Kind == copycat.ConditionKeeperStuck && c.Structure == *ordersID && errors.Is(c.Cause, copycat.ErrDeleted)
			})
		}
		rig.Is(t, s.Node(0).DeleteDataStructure(s.ctx, ordersID), nil)
		rig.Equal(t, stuck(), false)
		time.Sleep(10 * time.Second)
		rig.Equal(t, stuck(), true)
		rig.Is(t, s.Node(0).WaitHealthy(s.ctx), nil) // it is only a warning
		rig.Is(t, s.undo(0), nil)
		rig.Equal(t, s.value(), "good")
		rig.Equal(t, stuck(), false)
	})
}
