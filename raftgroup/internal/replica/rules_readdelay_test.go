package replica

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// For a read delay after a commit, other nodes serve reads without the change. A replica that reveals the change
// earlier makes those reads stale.

const sceneDelay = time.Second

func delayScene(t *testing.T) *scene {
	t.Helper()
	return newScene(t, layout{sites: "aaa", tune: func(c *hostenv.Config) {
		c.CompactionTail = 1
	}})
}

func (s *scene) setReadDelay() {
	s.t.Helper()
	change := api.OptionsChange{Options: api.Options{ReadDelay: sceneDelay}, Fields: []api.Option{api.OptionReadDelay}}
	s.await(time.Second, "the read delay", func() bool {
		return *s.call(1, func(ctx context.Context) error {
			_, err := Ask(ctx, s.replica(1), Alter{change})
			return err
		})
	})
}

// expectDelayed checks that a change, which has just been committed, is revealed after the read delay.
func (s *scene) expectDelayed(revealed func() bool) {
	s.t.Helper()
	committed := s.now
	s.await(2*sceneDelay, "the change", revealed)
	if age := s.now.Sub(committed); age < sceneDelay {
		s.t.Errorf("the change was revealed after %s", age)
	}
}

func TestReadDelayCoversEntriesAppliedWithIt(t *testing.T) {
	t.Parallel()
	s := delayScene(t)
	s.isolate(3)
	s.setReadDelay()
	s.write(1, "new")
	s.cuts = nil
	s.expectDelayed(func() bool { return s.state(3) == "first new" })
}

// Node 3 gets the entry that sets the delay only as part of a snapshot.
func TestReadDelayComesWithASnapshot(t *testing.T) {
	t.Parallel()
	s := delayScene(t)
	s.isolate(3)
	s.setReadDelay()
	s.write(1, "a", "b")
	s.requestSnapshot()
	s.pass(2 * sceneDelay)
	s.write(1, "new") // directly after the snapshot's last entry
	s.state(1)
	s.cuts = nil
	s.expectDelayed(func() bool { return s.state(3) == "first a b new" })
	if s.status(3).Snapshot.Index == 0 {
		t.Error("node 3 has no snapshot")
	}
}

func TestReadDelaySurvivesARestartFromASnapshot(t *testing.T) {
	t.Parallel()
	s := delayScene(t)
	s.setReadDelay()
	s.requestSnapshot()
	s.pass(2 * sceneDelay)
	s.write(1, "new") // directly after the snapshot's last entry
	written := s.replica(1).Source().Committed()
	s.state(1)
	if s.restart(1); s.status(1).Snapshot.Index != written-1 {
		t.Fatalf("the snapshot is at index %d, and the change at %d", s.status(1).Snapshot.Index, written)
	}
	s.expectDelayed(func() bool { return s.replica(1).Source().Applied() >= written })
}

func TestReadDelayHoldsBackCalls(t *testing.T) {
	t.Parallel()
	for name, reveal := range map[string]func(context.Context, *scene) error{
		"backup": func(ctx context.Context, s *scene) error {
			x, err := s.replica(1).OpenExport(ctx)
			if err != nil {
				return err
			}
			return errors.Join(x.WriteBody(ctx, io.Discard), x.Close())
		},
		"archive": func(ctx context.Context, s *scene) error {
			_, err := s.replica(1).ReadLog(ctx, 0, s.replica(1).Source().Committed(), 1<<20)
			return err
		},
		"closing a session": func(ctx context.Context, s *scene) (err error) {
			for session, ended := s.session(3), false; !ended && err == nil; {
				ended, err = s.replica(1).Source().CloseSession(ctx, session)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := delayScene(t)
			s.setReadDelay()
			s.write(1, "new")
			returned := s.call(1, func(ctx context.Context) error { return reveal(ctx, s) })
			s.expectDelayed(func() bool { return *returned })
		})
	}
}
