package archive_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
)

func TestLongestKeepWins(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.archiveOn(0, r.store, archive.Options{Keep: 20 * second})
		r.count(c, 5*second)
		early := time.Now()
		r.archiveOn(1, r.store, archive.Options{Keep: day})
		r.count(c, 40*second)
		r.verify(early)

		r.Crash(1) // the next writer has only the checkpoint to tell it
		r.Crash(0)
		r.Restart(0)
		r.archiveOn(0, r.store, archive.Options{Keep: 20 * second})
		r.count(r.counter(r.Node(0), "orders"), 40*second)
		r.verify(early)
	})
}

func TestKeepIsLoweredAfterAnHour(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		_, stop := r.work(0)
		early := time.Now()
		stop()
		r.archiveOn(0, r.store, archive.Options{Keep: 4 * time.Minute})
		time.Sleep(59 * time.Minute)
		r.verify(early)
		time.Sleep(3 * time.Minute)
		_, err := archive.Open(t.Context(), r.store, archive.Point{Time: early})
		if e := as[*archive.NotCoveredError](t, err); time.Since(e.After) > 8*time.Minute || time.Since(e.After) < 4*time.Minute {
			t.Error(err)
		}
	})
}

// Each reader is overtaken by a sweep, and none may take that for corruption.
func TestRetentionIsNoDamage(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.count(r.counter(r.Node(0), "brief"), second)
		r.archive(archive.Options{Keep: 8 * second})
		r.count(c, 14*second)
		overtaken := func(folder string) archive.Store {
			return &pausedStore{Store: r.store, folder: folder, pause: func() {
				if folder == "/data/" { // so that no later moment needs its base
					r.must(r.Node(0).DeleteDataStructure(t.Context(), copycat.NamedID("brief")))
				}
				r.count(c, 20*second)
			}}
		}
		if all, err := archive.Describe(t.Context(), overtaken("/round/")); err != nil || all[0].Damage != nil {
			t.Errorf("Describe: %+v, %v", all, err)
		}
		for _, folder := range []string{"/checkpoint/", "/data/"} {
			in, err := archive.Open(t.Context(), overtaken(folder), archive.Point{Time: time.Now().Add(-5 * second), Structures: []copycat.ID{*copycat.NamedID("brief")}})
			if err == nil {
				_, err = io.Copy(io.Discard, in)
				r.must(in.Close())
			}
			if e := as[*archive.NotCoveredError](t, err); e.After.IsZero() {
				t.Error(err)
			}
		}

		// This sweep deletes the checkpoints, and leaves their rounds.
		began := time.Now()
		r.store.SetHook(func(_ context.Context, op memstore.Op, name string, do func() error) error {
			if op == memstore.Delete && strings.Contains(name, "/round/") {
				return errDown
			}
			return do()
		})
		r.count(c, 10*second)
		first := r.timeline().Ranges[0].From
		_, err := archive.Open(t.Context(), r.store, archive.Point{Time: first.Add(-second)})
		if _, ok := errors.AsType[*archive.NotCoveredError](err); !ok || first.After(began) {
			t.Errorf("before %v: %v", first, err)
		}
	})
}

// pausedStore calls pause before its first listing of rounds, or its first read in another folder.
type pausedStore struct {
	archive.Store
	folder string
	pause  func()

	mu     sync.Mutex
	paused bool
}

func (s *pausedStore) maybePause(name string) {
	s.mu.Lock()
	first := !s.paused && strings.Contains(name, s.folder)
	s.paused = s.paused || first
	s.mu.Unlock()
	if first {
		s.pause()
	}
}

func (s *pausedStore) Read(ctx context.Context, name string) ([]byte, error) {
	s.maybePause(name)
	return s.Store.Read(ctx, name)
}

func (s *pausedStore) List(ctx context.Context, prefix, after string) ([]string, error) {
	if s.folder == "/round/" {
		s.maybePause(prefix)
	}
	return s.Store.List(ctx, prefix, after)
}
