package publicapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
)

type register = copycat.Typed[string, string, uint64]

var registerID = copycat.NamedID("register")

// openRegister subscribes to a string. A write returns its serial number, and "panic" ends the subscription.
func openRegister(ctx context.Context, cc copycat.CopyCat) (*register, error) {
	return copycat.TypedMachine[string, string, uint64]{Apply: func(state *string, value string, c copycat.Commit) uint64 {
		if value == "panic" {
			panic("as requested")
		}
		*state = value
		return c.Serial()
	}}.Subscribe(ctx, cc, registerID)
}

func readLocally(t *testing.T, r *register) (state string) {
	t.Helper()
	rig.Is(t, r.View(t.Context(), copycat.LocalRead, func(s string) { state = s }), nil)
	return state
}

func simulate(t *testing.T, nodes int, test func(context.Context, *testing.T, *copycattest.Simulation), change ...func(*copycat.Config)) {
	t.Parallel()
	copycattest.Simulate(t, nodes, func(t *testing.T, c *copycattest.Simulation) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		test(ctx, t, c)
	}, change...)
}

// inTwoSites puts nodes 0 and 1 into the primary site, and nodes 2 and 3 into the standby.
func inTwoSites(t *testing.T, test func(context.Context, *testing.T, *copycattest.Simulation)) {
	simulate(t, 4, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		rig.Is(t, copycat.SetPrimaryDataCenter(ctx, c.Node(0), "oslo"), nil)
		test(ctx, t, c)
	}, func(cfg *copycat.Config) {
		cfg.DataCenter = map[string]string{"dc1": "oslo", "dc2": "oslo", "dc3": "rome", "dc4": "rome"}[cfg.DataCenter]
	})
}

func promoteStandby(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
	t.Helper()
	c.Crash(0)
	c.Crash(1)
	c.Heal()
	time.Sleep(10 * time.Second)
	rig.Must(copycat.Promote(ctx, c.Node(2), copycat.PromoteOptions{}))(t)
}

// undoPoint takes a backup, and returns what replaces a structure by its state in there.
func undoPoint(ctx context.Context, t *testing.T, cc copycat.CopyCat) (undo func(name string)) {
	t.Helper()
	var backup bytes.Buffer
	rig.Must(copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{}))(t)
	return func(name string) {
		t.Helper()
		rig.Must(copycat.ReplaceStructure(ctx, cc, bytes.NewReader(backup.Bytes()), copycat.NamedID(name), copycat.RestoreOptions{}))(t)
		time.Sleep(time.Second) // the other nodes hear of it
	}
}

func TestKeeperAndSerialsThroughAPromotionAndAnUndo(t *testing.T) {
	long.Medium(t)
	inTwoSites(t, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		kept := rig.Must(copycat.KeepOpen(ctx, c.Node(3), openRegister))(t)
		var last uint64
		write := func(r *register, value string) {
			t.Helper()
			serial := rig.Must(r.Propose(ctx, value))(t)
			if serial <= last {
				t.Errorf("%q has the serial number %d, after %d", value, serial, last)
			}
			last = serial
		}
		current := func() *register { return rig.Must(kept.Get(ctx))(t) }

		primary := rig.Must(openRegister(ctx, c.Node(0)))(t)
		write(primary, "first")
		time.Sleep(10 * time.Second)
		rig.Is(t, copycat.AwaitStandby(ctx, c.Node(0), registerID), nil)
		for _, link := range [][2]int{{0, 2}, {0, 3}, {1, 2}, {1, 3}} {
			c.Cut(link[0], link[1])
		}
		write(primary, "lost")

		// The first Get after a failed call must return the next handle.
		old := current()
		retried := rig.Go(func() (*register, error) {
			if _, err := old.Propose(ctx, "pending"); !errors.Is(err, copycat.ErrRebuilt) {
				return nil, fmt.Errorf("the pending write has returned %v", err)
			}
			return kept.Get(ctx)
		})
		promoteStandby(ctx, t, c)
		rig.Equal(t, rig.Must(retried())(t) == old, false)
		rig.Equal(t, readLocally(t, current()), "first")

		write(current(), "good")
		undo := undoPoint(ctx, t, c.Node(2))
		write(current(), "bad")
		undo("register")
		rig.Equal(t, readLocally(t, current()), "good")
		write(current(), "later")

		handle := current()
		rig.Is(t, kept.Close(ctx), nil)
		rig.Is(t, kept.Close(ctx), nil)
		rig.Is(t, handle.Err(), copycat.ErrClosed)
		rig.Is(t, rig.Err(kept.Get(ctx)), copycat.ErrClosed)
	})
}

func hasFrozenReads(cc copycat.CopyCat) bool {
	return slices.ContainsFunc(cc.Status().Conditions, func(c copycat.Condition) bool {
		critical := c.Severity == copycat.SeverityCritical
		return c.Kind == copycat.ConditionFrozenReads && critical && strings.Contains(c.Remedy, "KeepOpen")
	})
}

func TestFrozenReadsAfterAPromotion(t *testing.T) {
	long.Medium(t)
	inTwoSites(t, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		cc := c.Node(3)
		r := rig.Must(openRegister(ctx, cc))(t)
		rig.Must(r.Propose(ctx, "old"))(t)
		time.Sleep(10 * time.Second)
		promoteStandby(ctx, t, c)
		<-r.Done()
		rig.Equal(t, readLocally(t, r), "old")
		time.Sleep(15 * time.Second)
		rig.Is(t, r.Read(ctx, copycat.Linearizable), copycat.ErrRebuilt)
		rig.Equal(t, hasFrozenReads(cc), false)

		rig.Equal(t, readLocally(t, r), "old")
		time.Sleep(55 * time.Second)
		rig.Equal(t, hasFrozenReads(cc), true)
		probe := httptest.NewRecorder()
		admin.Handler(cc).ServeHTTP(probe, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		rig.Equal(t, probe.Code, http.StatusOK)
		time.Sleep(10 * time.Second)
		rig.Equal(t, hasFrozenReads(cc), false)
	})
}

func TestOnlyWrongAnswersAreFrozenReads(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		cc := c.Node(0)
		r := rig.Must(openRegister(ctx, cc))(t)
		rig.Must(r.Propose(ctx, "old"))(t)
		unsubscribed := rig.Must(openRegister(ctx, cc))(t)
		rig.Is(t, unsubscribed.Unsubscribe(ctx), nil)
		m := rig.Must(kv.Open[string](ctx, cc, "map"))(t)
		undo := undoPoint(ctx, t, cc)

		undo("map")
		rig.Is(t, cc.DeleteDataStructure(ctx, registerID), nil)
		time.Sleep(15 * time.Second)
		rig.Is(t, rig.Err(m.Get(ctx, "key", copycat.LocalRead)), copycat.ErrDeleted)
		readLocally(t, r)
		rig.Equal(t, hasFrozenReads(cc), false)

		time.Sleep(2 * time.Minute)
		undo("register")
		readLocally(t, unsubscribed)
		rig.Equal(t, hasFrozenReads(cc), false)
		readLocally(t, r)
		rig.Equal(t, hasFrozenReads(cc), true)
	})
}

func TestKeeperWaitsForADeletedStructure(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		kept := rig.Must(copycat.KeepOpen(ctx, c.Node(1), openRegister))(t)
		rig.Must(rig.Must(kept.Get(ctx))(t).Propose(ctx, "kept"))(t)
		undo := undoPoint(ctx, t, c.Node(0))
		rig.Is(t, c.Node(0).DeleteDataStructure(ctx, registerID), nil)
		time.Sleep(time.Second)

		err := rig.Err(kept.Get(copycat.RequireQuorum(ctx)))
		rig.Is(t, err, copycat.ErrNoQuorum)
		rig.Is(t, err, copycat.ErrDeleted)
		brief, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		err = rig.Err(kept.Get(brief))
		rig.Is(t, err, context.DeadlineExceeded)
		rig.Is(t, err, copycat.ErrDeleted)
		rig.Is(t, rig.Err(copycat.KeepOpen(ctx, c.Node(2), openRegister)), copycat.ErrDeleted)

		undo("register")
		rig.Equal(t, readLocally(t, rig.Must(kept.Get(ctx))(t)), "kept")
		rig.Is(t, rig.Err(kept.Get(copycat.RequireQuorum(ctx))), nil)

		rig.Is(t, c.Node(1).DeleteDataStructure(ctx, registerID), nil)
		time.Sleep(time.Second)
		waiting := rig.Go(func() (*register, error) { return kept.Get(ctx) })
		c.Stop(1)
		rig.Is(t, rig.Err(waiting()), copycat.ErrClosed)
	})
}

func TestKeeperReturnsOtherEndings(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		var opened atomic.Int32
		open := func(ctx context.Context, cc copycat.CopyCat) (*register, error) {
			opened.Add(1)
			return openRegister(ctx, cc)
		}
		kept := rig.Must(copycat.KeepOpen(ctx, c.Node(0), open))(t)
		rig.Is(t, rig.Must(kept.Get(ctx))(t).Unsubscribe(ctx), nil)
		rig.Is(t, rig.Err(kept.Get(ctx)), copycat.ErrClosed)

		kept = rig.Must(copycat.KeepOpen(ctx, c.Node(0), open))(t)
		rig.Is(t, rig.Err(rig.Must(kept.Get(ctx))(t).Propose(ctx, "panic")), copycat.ErrNoResult)
		rig.Is(t, rig.Err(kept.Get(ctx)), copycat.ErrStateMachine)
		time.Sleep(time.Minute)
		rig.Equal(t, opened.Load(), 2)
	})
}

func TestKeepOpenRefusesMisuse(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		cc := c.Node(0)
		rig.Is(t, rig.Err(copycat.KeepOpen[int](ctx, cc, nil)), copycat.ErrConfig)
		rig.Is(t, rig.Err(copycat.KeepOpen(ctx, struct{ copycat.CopyCat }{cc}, openRegister)), errors.ErrUnsupported)
		rig.Is(t, rig.Err(copycat.Existing(nil)), errors.ErrUnsupported)
		rig.Is(t, rig.Err(copycat.KeepOpen(ctx, cc, func(ctx context.Context, _ copycat.CopyCat) (*register, error) {
			return openRegister(ctx, cc)
		})), copycat.ErrConfig)

		// A failed open leaves no subscription, and ctx bounds one that hangs.
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		var r *register
		rig.Is(t, rig.Err(copycat.KeepOpen(brief, cc, func(ctx context.Context, cc copycat.CopyCat) (*register, error) {
			r = rig.Must(openRegister(ctx, cc))(t)
			<-ctx.Done()
			return nil, ctx.Err()
		})), context.DeadlineExceeded)
		<-r.Done()
	})
}

// service uses a structure of each style, and runs their loops under open's context.
type service struct {
	jobs    *queue.Queue[string]
	propose chan<- []byte
	closed  atomic.Bool
}

func (s *service) Close() { s.closed.Store(true) }

func TestKeeperRestartsLoopsAndChannels(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		var loops atomic.Int32
		seen := make(chan string, 100)
		loop := func(f func()) {
			loops.Add(1)
			go func() {
				defer loops.Add(-1)
				f()
			}()
		}
		kept := rig.Must(copycat.KeepOpen(ctx, c.Node(1), func(ctx context.Context, cc copycat.CopyCat) (*service, error) {
			propose, commits, _, consume, err := cc.SubscribeToDataStructure(copycat.NamedID("channel"), func() ([]byte, error) { return nil, nil })
			if err != nil {
				return nil, err
			}
			loop(func() {
				for change := range commits {
					if change == nil {
						_, _ = consume() // the state is empty
					} else {
						seen <- string(change)
					}
				}
			})
			jobs, err := queue.Open[string](ctx, cc, "jobs")
			if err != nil {
				return nil, err
			}
			planner, err := election.Open[string](ctx, cc, "planner")
			if err != nil {
				return nil, err
			}
			loop(func() {
				_ = jobs.Consume(ctx, 1, func(_ context.Context, d *queue.Delivery[string]) error {
					seen <- d.Value
					return nil
				})
			})
			loop(func() {
				_ = planner.Run(ctx, "me", func(ctx context.Context, _ *election.Leadership[string]) error {
					seen <- "leading"
					<-ctx.Done()
					return nil
				})
			})
			return &service{jobs: jobs, propose: propose}, nil
		}))(t)
		await := func(want string) {
			t.Helper()
			for got := ""; got != want; {
				select {
				case got = <-seen:
				case <-ctx.Done():
					t.Fatalf("no loop has seen %q", want)
				}
			}
		}
		await("leading")
		undo := undoPoint(ctx, t, c.Node(0))
		for _, name := range []string{"channel", "jobs", "planner"} {
			old := rig.Must(kept.Get(ctx))(t)
			undo(name)
			await("leading")
			s := rig.Must(kept.Get(ctx))(t)
			rig.Equal(t, old.closed.Load() && !s.closed.Load(), true)
			s.propose <- []byte("change after " + name)
			await("change after " + name)
			rig.Must(s.jobs.Put(ctx, "job after "+name))(t)
			await("job after " + name)
			rig.Equal(t, loops.Load(), 3)
		}
		rig.Is(t, kept.Close(ctx), nil)
		rig.Eventually(t, func() bool {
			st, _ := c.Node(1).DataStructureStatus(copycat.NamedID("channel"))
			return loops.Load() == 0 && st.Sessions == 0
		})
	})
}

func TestKeptShardedStoreGrowsAfterAPromotion(t *testing.T) {
	long.Medium(t)
	inTwoSites(t, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		ring := rig.Must(copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32)))(t)
		cc := rig.Must(copycat.Encrypted(c.Node(3), ring))(t)
		kept := rig.Must(copycat.KeepOpen(ctx, cc, func(ctx context.Context, cc copycat.CopyCat) (*sharded.Store[int], error) {
			return sharded.Open[int](ctx, cc, "store", sharded.WithShards(1))
		}))(t)
		old := rig.Must(kept.Get(ctx))(t)
		rig.Must(old.Put(ctx, "key", 7))(t)
		time.Sleep(10 * time.Second)
		promoteStandby(ctx, t, c)
		rig.Is(t, old.Wait(ctx), copycat.ErrRebuilt)
		s := rig.Must(kept.Get(ctx))(t)
		rig.Is(t, s.Grow(ctx, 2), nil)
		e, _, err := s.Get(ctx, "key", copycat.Linearizable)
		rig.Is(t, err, nil)
		rig.Equal(t, e.Value, 7)
		rig.Is(t, kept.Close(ctx), nil)

		s = rig.Must(sharded.Open[int](ctx, rig.Must(copycat.Existing(cc))(t), "store"))(t)
		rig.Is(t, s.Grow(ctx, 3), nil)
		rig.Is(t, s.Close(ctx), nil)
	})
}

func TestExistingCreatesNothing(t *testing.T) {
	long.Medium(t)
	simulate(t, 5, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		ring := rig.Must(copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32)))(t)
		encrypt := func(cc copycat.CopyCat) copycat.CopyCat { return rig.Must(copycat.Encrypted(cc, ring))(t) }
		restrict := func(cc copycat.CopyCat) copycat.CopyCat { return rig.Must(copycat.Existing(cc))(t) }
		rig.Must(rig.Must(kv.Open[int](ctx, encrypt(c.Node(0)), "orders"))(t).Put(ctx, "key", 7))(t)

		for i := range 5 { // two nodes have no replica
			cc := restrict(encrypt(c.Node(i)))
			rig.Equal(t, cc == encrypt(restrict(c.Node(i))), true)
			rig.Equal(t, rig.Must(rig.Must(kv.Open[int](ctx, cc, "orders"))(t).Get(ctx, "key"))(t).Value, 7)
			rig.Is(t, rig.Err(kv.Open[int](ctx, cc, "odrers")), copycat.ErrUnknownStructure)
			rig.Is(t, rig.Err(sharded.Open[int](ctx, cc, "odrers", sharded.WithShards(2))), copycat.ErrUnknownStructure)
			rig.Is(t, rig.Err(copycat.KeepOpen(ctx, cc, openRegister)), copycat.ErrUnknownStructure)
			_, _, _, _, err := cc.SubscribeToDataStructureWithStringID(registerID.String(), func() ([]byte, error) { return nil, nil })
			rig.Is(t, err, copycat.ErrUnknownStructure)
		}
		rig.Equal(t, len(rig.Must(c.Node(0).DataStructures(ctx))(t)), 1)

		c.Isolate(0)
		rig.Is(t, rig.Err(openRegister(ctx, restrict(c.Node(0)))), copycat.ErrCatalogUnavailable)
	})
}
