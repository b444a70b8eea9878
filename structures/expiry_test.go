package structures_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func openRegistry(t *testing.T, cc copycat.CopyCat, opts ...kv.Option) *kv.Map[int] {
	return rig.Must(kv.Open[int](t.Context(), cc, "registry", opts...))(t)
}

// service is a key under a lease on which KeepAlive runs.
type service struct {
	key   string
	lease *kv.Lease
	stop  context.CancelFunc
	lost  chan error // gets the result of KeepAlive
}

func register(t *testing.T, m *kv.Map[int], ttl time.Duration) service {
	s := resume(t, rig.Must(m.Grant(t.Context(), ttl))(t))
	rig.Must(m.Put(t.Context(), s.key, 1, kv.WithLease(s.lease.ID())))(t)
	return s
}

func resume(t *testing.T, lease *kv.Lease) service {
	ctx, stop := context.WithCancel(t.Context())
	s := service{fmt.Sprint("services/", lease.ID()), lease, stop, make(chan error, 1)}
	go func() { s.lost <- lease.KeepAlive(ctx) }()
	return s
}

func wantAlive(t *testing.T, m *kv.Map[int], services ...service) {
	t.Helper()
	for _, s := range services {
		if len(s.lost) > 0 {
			t.Fatalf("%s: %v", s.key, <-s.lost)
		}
		rig.Must(m.Get(t.Context(), s.key))(t)
	}
}

// wantExpiry waits until a key expires, which must take between least and most.
func wantExpiry(t *testing.T, m *kv.Map[int], key string, least, most time.Duration) {
	t.Helper()
	began := time.Now()
	from := rig.Must(m.Get(t.Context(), key))(t).Revision + 1
	rig.Equal(t, rig.Must(rig.Pull(t, m.Watch(t.Context(), kv.Key(key), from))())(t).Type, kv.EventExpire)
	if took := time.Since(began); took < least || took > most {
		t.Fatalf("%s expired after %v, want %v to %v", key, took, least, most)
	}
}

func TestKeptLeasesOutliveAShortOutage(t *testing.T) {
	long.Medium(t)
	const ttl = 20 * time.Second
	for name, outage := range map[string]func(*testing.T, *virtual.Cluster){
		"the other nodes restart": func(t *testing.T, c *virtual.Cluster) {
			c.Stop(0)
			c.Stop(2)
			time.Sleep(ttl - 3*time.Second) // an election follows
			rig.Is(t, errors.Join(c.Start(0), c.Start(2)), nil)
		},
		"the owner is cut off": func(_ *testing.T, c *virtual.Cluster) {
			defer c.Isolate(1)()
			time.Sleep(ttl - 2*time.Second) // connections have to recover
		},
	} {
		t.Run(name, func(t *testing.T) {
			trio(t, func(t *testing.T, c *virtual.Cluster) {
				openRegistry(t, c.Node(0))
				var services []service
				// Each handle is at another point between two renewals.
				for _, sessionTTL := range []time.Duration{0, time.Second, time.Hour, 0, 0} {
					m := openRegistry(t, c.Node(1), kv.WithSessionTTL(sessionTTL))
					services = append(services, register(t, m, ttl))
					time.Sleep(ttl / 21)
				}
				m := openRegistry(t, c.Node(1))
				rig.Must(m.Put(t.Context(), "credential", 1, kv.WithTTL(ttl/2)))(t)
				outage(t, c)
				time.Sleep(ttl / 2)
				wantAlive(t, m, services...)
				rig.Is(t, rig.Err(m.Get(t.Context(), "credential")), kv.ErrNotFound)
			})
		})
	}
}

func TestKeptLeaseEndsWithItsOwner(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		const ttl, longest, slack = 5 * time.Second, 8 * time.Second, 200 * time.Millisecond
		seen := openRegistry(t, c.Node(0))
		running := func(m *kv.Map[int]) service {
			s := register(t, m, ttl)
			time.Sleep(ttl + ttl/20)
			return s
		}

		m := openRegistry(t, c.Node(1))
		s := running(m)
		s.stop()
		rig.Is(t, <-s.lost, context.Canceled)
		wantExpiry(t, seen, s.key, ttl-slack, ttl+slack)

		s = running(m)
		rig.Is(t, m.Close(t.Context()), nil)
		rig.Is(t, <-s.lost, structures.ErrClosed)
		wantExpiry(t, seen, s.key, ttl-slack, ttl+slack)

		// The lease passes to another process, and then the first one stops. The second is cut off before it renews again.
		first := running(openRegistry(t, c.Node(2)))
		s = resume(t, openRegistry(t, c.Node(1)).Lease(first.lease.ID()))
		time.Sleep(ttl/4 - slack)
		heal := c.Isolate(1)
		first.stop()
		wantExpiry(t, seen, s.key, ttl, longest)
		rig.Equal(t, len(s.lost), 1)
		rig.Is(t, <-s.lost, kv.ErrLeaseUnconfirmed)
		heal()

		s = running(openRegistry(t, c.Node(1)))
		c.Crash(1)
		rig.Is(t, c.Start(1), nil)
		s = resume(t, openRegistry(t, c.Node(1)).Lease(s.lease.ID()))
		time.Sleep(longest)
		wantAlive(t, seen, s)
		c.Crash(1)
		wantExpiry(t, seen, s.key, ttl, longest)
	})
}

func TestKeptLeasesShareCommits(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		const ttl = 10 * time.Second
		m := openRegistry(t, c.Node(0))
		var services []service
		entriesWith := func(leases int) uint64 {
			for len(services) < leases {
				services = append(services, register(t, m, ttl+time.Duration(len(services))*time.Millisecond))
				time.Sleep(ttl / 3 / time.Duration(leases))
			}
			time.Sleep(3 * ttl) // which also puts the count between two rounds of digests
			before := m.Position().Index()
			time.Sleep(2 * ttl)
			return m.Position().Index() - before
		}
		if few, many := entriesWith(3), entriesWith(300); few > 9 || many > few+1 {
			t.Errorf("two TTLs take %d log entries with 3 leases, and %d with 300", few, many)
		}
		wantAlive(t, m, services...)
		for _, s := range services {
			s.stop()
		}
		wantExpiry(t, m, services[len(services)-1].key, ttl, ttl+time.Second)
		before := m.Position().Index()
		time.Sleep(3 * time.Minute)
		rig.Equal(t, m.Position().Index(), before+2) // one round of digests
	})
}

func TestKeepAliveUnderAReadDelay(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		m := openRegistry(t, c.Node(0), kv.WithPlacement(copycat.WithReadDelay(time.Second)))
		s := register(t, m, 3*time.Second)
		time.Sleep(12 * time.Second)
		wantAlive(t, m, s)
	})
}

// repeat calls step once a period, until stop is called.
func repeat(t *testing.T, period time.Duration, step func() error) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(period); !stopped.Load(); <-tick {
			if err := step(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	return func() { stopped.Store(true); running.Wait() }
}

// One goroutine refreshes all services in turn, so a refresh that waits also holds up the others.
func TestReservationsEndNoRefreshedKey(t *testing.T) {
	long.Medium(t)
	const services, work = 5, 2500 * time.Millisecond
	type refresh func(ctx context.Context, m *kv.Map[int], key string, ttl time.Duration) error
	put := func(ctx context.Context, m *kv.Map[int], key string, ttl time.Duration) error {
		return rig.Err(m.Put(ctx, key, 1, kv.WithTTL(ttl)))
	}
	for name, test := range map[string]struct {
		refresh refresh
		ttl     time.Duration
		want    error
	}{
		"puts":                {put, 3 * time.Second, kv.ErrConflict},
		"puts that have time": {put, 10 * time.Second, nil},
		"transactions": {func(ctx context.Context, m *kv.Map[int], key string, ttl time.Duration) error {
			return m.Txn(ctx, func(tx *kv.Txn[int]) error {
				e, _ := tx.Get(key)
				return tx.Put(key, e.Value+1, kv.WithTTL(ttl))
			})
		}, 3 * time.Second, kv.ErrConflict},
		"new leases": {func(ctx context.Context, m *kv.Map[int], key string, ttl time.Duration) error {
			lease, err := m.Grant(ctx, ttl)
			if err != nil {
				return err
			}
			return rig.Err(m.Put(ctx, key, 1, kv.WithLease(lease.ID())))
		}, 3 * time.Second, kv.ErrConflict},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				ctx, m, reporter := t.Context(), openRegistry(t, c.Node(0)), openRegistry(t, c.Node(0))
				stop := repeat(t, time.Second, func() (err error) {
					for i := range services {
						err = errors.Join(err, test.refresh(ctx, m, fmt.Sprint("services/", i), test.ttl))
					}
					return err
				})
				defer stop()
				// The transaction that cannot commit must not starve other writers either.
				defer repeat(t, time.Second, func() error {
					ctx, cancel := context.WithTimeout(ctx, 2*work)
					defer cancel()
					return rig.Err(m.Put(ctx, "services/permanent", 1))
				})()
				time.Sleep(time.Second / 2)

				reporting, cancel := context.WithTimeout(ctx, time.Minute)
				defer cancel()
				rig.Is(t, reporter.Txn(reporting, func(tx *kv.Txn[int]) error {
					count := 0
					for range tx.Range(kv.Prefix("services/")) {
						count++
					}
					rig.Equal(t, count, services+1)
					time.Sleep(work)
					return tx.Put("report", count)
				}), test.want)
				last := rig.Must(m.Put(ctx, "last", 1))(t).Revision
				for event, err := range m.Watch(ctx, kv.Span{}, 1) {
					rig.Equal(t, rig.Must(event, err)(t).Type, kv.EventPut)
					if event.Revision == last {
						break
					}
				}
			})
		})
	}
}

func TestMovesEndNoRefreshedKey(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		const services = 20
		ctx := t.Context()
		var stores []*sharded.Store[int]
		for node := range 3 {
			stores = append(stores, rig.Must(sharded.Open[int](ctx, c.Node(node), "registry", sharded.WithShards(1)))(t))
		}
		refresh := func(opts ...sharded.WriteOption) (err error) {
			for i := range services {
				err = errors.Join(err, rig.Err(stores[1].Put(ctx, fmt.Sprint(i), 1, append(opts, sharded.WithTTL(time.Second))...)))
			}
			return err
		}
		rig.Is(t, refresh(), nil)
		defer repeat(t, time.Second/3, func() error { return refresh(sharded.IfExists()) })()
		rig.Is(t, stores[0].Grow(ctx, 3), nil)
		time.Sleep(2 * time.Second)
	})
}

// The copy has no owner, so its lease ends although the original's is kept.
func TestKeptLeaseInABackupAndOnAFullDisk(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		const ttl = 5 * time.Second
		ctx, cc := t.Context(), c.Node(0)
		m := openRegistry(t, cc)
		s := register(t, m, ttl)
		time.Sleep(ttl)
		var backup bytes.Buffer
		rig.Must(copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{}))(t)
		rig.Must(copycat.RestoreStructure(ctx, cc, &backup, copycat.NamedID("copy"), copycat.RestoreOptions{}))(t)
		wantExpiry(t, rig.Must(kv.Open[int](ctx, cc, "copy"))(t), s.key, ttl/2, 8*time.Second)

		c.FillDisk(0, 0)
		ballast := rig.Must(kv.Open[[]byte](ctx, cc, "registry"))(t)
		for err := error(nil); err == nil; {
			filling, cancel := context.WithTimeout(ctx, time.Second)
			_, err = ballast.Put(filling, "ballast", make([]byte, 512<<10))
			cancel()
		}
		time.Sleep(2 * ttl)
		wantAlive(t, m, s)
	})
}
