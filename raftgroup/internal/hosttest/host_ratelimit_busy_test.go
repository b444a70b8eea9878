package hosttest_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestSnapshotIsMadeBesideChanges makes a snapshot of 8 MiB at 1 MiB/s while changes are
// committed: they go on, nobody takes the state machine for one
// that does not answer, and a host that closes in the midst of it does not wait for it. When the changes end,
// the rest is made at once.
func TestSnapshotIsMadeBesideChanges(t *testing.T) {
	t.Parallel()
	for _, then := range []string{"changes go on", "host closes", "changes end"} {
		cut := then == "host closes"
		synctest.Test(t, func(t *testing.T) {
			w := newWard(t, 53, 1, 1)
			tune := w.Tune
			w.StopAll()
			w.Tune = func(cfg *raftgroup.Config) {
				tune(cfg)
				cfg.SnapshotBandwidth = 1 << 20
			}
			w.Nodes[0].Start()
			awaitLeader(w.Cluster, w.s)
			provided := 0
			provider := func() ([]byte, error) {
				if provided++; provided == 1 {
					return nil, nil // the base
				}
				return make([]byte, 8<<20), nil
			}
			made := make(chan time.Duration, 10)
			sub, err := w.Nodes[0].Host.Subscribe(api.SubscriptionConfig{Structure: w.s, Machine: providedMachine{provider, made}, SlowConsumerAfter: time.Second})
			if err != nil {
				t.Fatal(err)
			}
			done := make(chan struct{})
			go func() {
				defer close(done)
				for err := range sub.Errors() {
					if errors.Is(err, api.ErrSlowConsumer) || !cut {
						t.Error(err)
					}
				}
			}()
			deadline := time.Now().Add(time.Minute)
			var took time.Duration
			for sent := 0; took < 4*time.Second; sent++ {
				if time.Now().After(deadline) {
					t.Fatal("no snapshot within a minute")
				}
				if then != "changes go on" && sent == 500 { // 200 are needed for one that is due
					break
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				err := sub.Send(ctx, []byte("x"))
				if cancel(); err != nil {
					t.Fatal("no change is taken while a snapshot is made:", err)
				}
				select {
				case took = <-made:
				case <-time.After(10 * time.Millisecond):
				}
			}
			if cut {
				began := time.Now()
				w.Nodes[0].Stop()
				if took := time.Since(began); took > time.Second {
					t.Errorf("closing took %v", took)
				}
			} else {
				for ended := time.Now(); then == "changes end" && took < time.Second; { // others are of before
					select {
					case took = <-made:
					case <-time.After(time.Until(ended.Add(time.Second))):
						t.Fatal("the snapshot is still paced a second after the last change")
					}
				}
				if took > 9*time.Second {
					t.Errorf("8 MiB at 1 MiB/s took %v", took)
				}
				if err := sub.Unsubscribe(t.Context()); err != nil {
					t.Error(err)
				}
			}
			<-done
		})
	}
}

// providedMachine has a provider's bytes written in the background, where snapshots are paced.
type providedMachine struct {
	provider api.Provider
	took     chan<- time.Duration // gets the time of each write, if it has room
}

func (providedMachine) Apply(uint64, [][]byte) []any { return nil }
func (providedMachine) Restore(io.Reader) error      { return nil }

func (m providedMachine) Capture() (func(io.Writer) error, error) {
	data, err := m.provider()
	return func(w io.Writer) error {
		began := time.Now()
		_, err := w.Write(data)
		select {
		case m.took <- time.Since(began):
		default:
		}
		return err
	}, err
}
