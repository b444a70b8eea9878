package catalog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestFollowsAgain makes the catalog's log unusable in each way, and sees the
// service start over, with an empty machine, and find all of it again.
func TestFollowsAgain(t *testing.T) {
	for name, spoil := range map[string]func(e *fakeEngine){
		"no snapshot": func(e *fakeEngine) {
			e.sub().load(func() ([]byte, error) { return nil, errors.New("damaged") })
		},
		"bad snapshot": func(e *fakeEngine) {
			e.sub().load(func() ([]byte, error) { return []byte("nonsense"), nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, s *Service, e *fakeEngine) {
				if _, err := s.Create(t.Context(), structure(1), api.Options{}, alone(1)); err != nil {
					t.Fatal(err)
				}
				kept, err := e.provider()
				if err != nil {
					t.Fatal(err)
				}
				spoil(e)
				synctest.Wait()
				if _, err := e.provider(); err == nil {
					t.Fatal("a machine that is not current made a snapshot")
				}
				time.Sleep(2 * followRetry) // virtual
				if e.lives() != 2 {
					t.Fatalf("%d subscriptions", e.lives())
				}
				e.sub().load(func() ([]byte, error) { return kept, nil })
				synctest.Wait()
				if _, err := s.Lookup(t.Context(), structure(1)); err != nil {
					t.Fatal(err)
				}
				if again, err := e.provider(); err != nil || !bytes.Equal(again, kept) {
					t.Fatalf("the snapshot is another one (%v)", err)
				}
			})
		})
	}
}

// TestNewerCommandStops has a newer node's command come along: this node can
// not follow, and says so to who asks; it does not guess.
func TestNewerCommandStops(t *testing.T) {
	run(t, func(t *testing.T, s *Service, e *fakeEngine) {
		e.sub().commits <- []byte{commandMagic, commandVersion + 1}
		time.Sleep(time.Hour) // virtual
		if e.lives() != 1 || s.follower.follows() {
			t.Fatalf("%d subscriptions, follows %t", e.lives(), s.follower.follows())
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Lookup(ctx, structure(1)); !errors.Is(err, ErrCatalogUnavailable) {
			t.Fatal(err)
		}
	})
}

// TestCloseAmidALoad: nobody has a sound copy of the catalog's snapshot, and the subscription waits for
// one. Closing once waited with it, and so did a node's Shutdown.
func TestCloseAmidALoad(t *testing.T) {
	run(t, func(t *testing.T, s *Service, e *fakeEngine) {
		found, closed := make(chan struct{}), make(chan struct{})
		e.sub().load(func() ([]byte, error) { <-found; return nil, errors.New("the engine closes") })
		synctest.Wait()
		go func() {
			defer close(closed)
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		select {
		case <-closed:
		default:
			t.Error("Close waits for the load")
		}
		close(found)
		<-closed
	})
}

// TestSkippedCommandsAreAskedAgain loads a snapshot that may have swallowed
// the result somebody waits for, and has another proposal fail.
func TestSkippedCommandsAreAskedAgain(t *testing.T) {
	run(t, func(t *testing.T, s *Service, e *fakeEngine) {
		m := NewMachine()
		for i := range uint64(3) {
			mustApply(t, m, create(i, i, 0))
		}
		ahead, err := m.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		for _, lose := range []func(p []byte){
			func([]byte) { e.sub().load(func() ([]byte, error) { return ahead, nil }) },
			func(p []byte) {
				e.sub().errs <- fmt.Errorf("subscription: %w", &api.ProposalError{Proposal: p, Err: api.ErrOutcomeUnknown})
			},
		} {
			e.set(func() { e.deaf = true })
			done := make(chan error, 1)
			began := time.Now()
			go func() { done <- s.Delete(t.Context(), structure(9), 1) }()
			synctest.Wait()
			e.set(func() { e.deaf = false })
			var nonce Nonce
			s.follower.mu.Lock()
			for nonce = range s.follower.waiting {
			}
			s.follower.mu.Unlock()
			p, err := encodeCommand(deleteCommand{structure: structure(1), birth: 1}, nonce)
			if err != nil {
				t.Fatal(err)
			}
			lose(p)
			if err := <-done; !errors.Is(err, ErrUnknown) {
				t.Fatal(err)
			}
			if took := time.Since(began); took >= s.cfg.CallTimeout {
				t.Fatalf("the command was asked again only after %s", took)
			}
		}
	})
}
