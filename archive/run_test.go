package archive_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var errDown = errors.New("the store is down")

const lagMetric = "copycat_archive_lag_seconds"

func TestRunRefuses(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		r.failRequests(fs.ErrPermission)
		for want, err := range map[error]error{
			archive.ErrUnconditional: archive.Run(t.Context(), r.Node(0), &memstore.Store{Overwrite: true}, archive.Options{}),
			fs.ErrPermission:         archive.Run(t.Context(), r.Node(0), r.store, archive.Options{}),
			copycat.ErrConfig:        archive.Run(t.Context(), r.Node(0), r.store, archive.Options{Keep: -1}),
		} {
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		if _, err := archive.Open(t.Context(), new(memstore.Store), archive.Point{}); !errors.Is(err, archive.ErrEmpty) {
			t.Error(err)
		}
		time.Sleep(15 * second)
		if got := r.warning(0, copycat.ConditionArchiveFailed); !strings.Contains(got, "permission denied") {
			t.Errorf("the warning is %q", got)
		}
	})
}

func TestLastRoundHasNewStructure(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		stop := r.archiveOn(0, r.store, archive.Options{Interval: time.Minute})
		time.Sleep(3 * second)
		r.count(r.counter(r.Node(0), "orders"), second)
		stop()
		if got := r.verify(time.Time{}).Structures; len(got) != 1 {
			t.Errorf("the last round has %v", got)
		}
	})
}

// archiver returns the index of the node that works.
func (r *rig) archiver() int {
	r.t.Helper()
	up := r.Running()
	i := slices.IndexFunc(up, func(p *virtual.Process) bool { return p.Node.Status().NodeID == up[0].Node.Status().Archive.Archiver })
	if i < 0 {
		r.t.Fatal("no node archives")
	}
	return up[i].Index
}

func TestTakeover(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		r.archive(archive.Options{})
		time.Sleep(3 * second)
		first := r.archiver()
		cc := r.Node((first + 1) % 3)
		c := r.counter(cc, "orders")
		r.count(c, 2*second)
		time.Sleep(30 * second)
		idle := time.Now().Add(-second) // no round records it yet
		r.Crash(first)
		crashed := time.Now()
		r.count(c, 15*second)

		d := r.timeline()
		if len(d.Gaps) > 1 || len(d.Gaps) == 1 && (d.Gaps[0].From.Before(crashed) || d.Gaps[0].To.After(crashed.Add(10*second))) {
			t.Errorf("crashed at %v, gaps %v", crashed, d.Gaps)
		}
		r.expect(cc, c, time.Now())
		r.expect(cc, c, idle)
		r.expectNoWarnings()
	})
}

// Two nodes that reach the others but not each other both work. The store keeps them apart, though it loses answers.
func TestTwoWriters(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 5, func(t *testing.T, r *rig) {
		random := make(chan int, 1)
		random <- 0
		r.store.SetHook(func(_ context.Context, _ memstore.Op, _ string, do func() error) error {
			n := <-random
			random <- n + 1
			if err := do(); n%5 != 0 {
				return err
			}
			return errDown
		})
		c := r.counter(r.Node(2), "orders")
		r.Cut(0, 1)
		r.archiveOn(0, renamed{r.store, "id-a"}, archive.Options{Keep: 20 * second})
		r.archiveOn(1, renamed{r.store, "id-b"}, archive.Options{Keep: 20 * second})
		r.count(c, 40*second)
		if d := r.timeline(); d.Damage != nil {
			t.Fatal(d.Damage)
		}
		for end, ago := time.Now(), 10*second; ago > 0; ago -= 3 * second {
			r.expect(r.Node(2), c, end.Add(-ago))
		}
	})
}

// renamed gives a store another ID, so that its archiver does not recognize the others, even over a relay.
type renamed struct {
	archive.Store
	id string
}

func (s renamed) Create(ctx context.Context, name string, data []byte) error {
	return s.Store.Create(ctx, s.name(name), data)
}

func (s renamed) Read(ctx context.Context, name string) ([]byte, error) {
	return s.Store.Read(ctx, s.name(name))
}

func (s renamed) name(name string) string {
	if name == "id" {
		return s.id
	}
	return name
}

// The log outlives an outage within bounds. After a longer one it is compacted, and a new base continues the archive.
func TestOutage(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, outage := range []time.Duration{40 * second, 11 * time.Minute} {
		t.Run(outage.String(), func(t *testing.T) {
			simulate(t, 2, func(t *testing.T, r *rig) {
				c, bulk := r.counter(r.Node(0), "orders"), r.register("bulk")
				r.archiveOn(0, r.store, archive.Options{})
				r.count(c, 4*second)
				r.failRequests(errDown)
				down := time.Now()
				r.churn(bulk, 4<<20, 100<<10)
				r.count(c, 15*second)
				time.Sleep(outage - 15*second)
				if cause := r.warning(1, copycat.ConditionArchiveFailed); !strings.Contains(cause, errDown.Error()) {
					t.Errorf("the other node reports %q", cause)
				}
				if lag := r.metric(1, lagMetric); lag < outage.Seconds()-2 || r.warning(1, copycat.ConditionArchiveLagging) == "" {
					t.Errorf("the lag is %v, with %v", lag, r.Node(1).Status().Conditions)
				}
				r.store.SetHook(nil)
				up := time.Now()
				r.count(c, 10*second)

				_, err := archive.Open(t.Context(), r.store, archive.Point{Time: down.Add(20 * second)})
				e := as[*archive.NotCoveredError](t, err)
				if e.Before.Before(down) || e.After.Before(up) || len(r.timeline().Gaps) == 0 {
					t.Errorf("down from %v to %v: %v", down, up, err)
				}
				if size := r.verify(e.After).Bytes; size > 4<<20 != (outage < time.Minute) {
					t.Errorf("the first moment after the outage has %d bytes", size)
				}
				r.expect(r.Node(0), c, e.Before)
				r.expect(r.Node(0), c, e.After)
				r.expectNoWarnings()
			})
		})
	}
}

func TestStoppedArchiverIsReportedUntilEnd(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		if lag := r.metric(1, lagMetric); lag != -1 {
			t.Errorf("without an archive, the lag is %v", lag)
		}
		stop := r.archiveOn(0, r.store, archive.Options{})
		r.count(r.counter(r.Node(0), "orders"), 4*second)
		lag, backup := r.metric(1, lagMetric), r.metric(1, "copycat_backup_last_success_timestamp_seconds")
		if lag < 0 || lag > 3 || time.Since(time.Unix(int64(backup), 0)) > 4*second {
			t.Errorf("the lag is %v, and the last backup at %v", lag, backup)
		}
		if err := archive.End(t.Context(), r.Node(1)); err == nil || !strings.Contains(err.Error(), "still runs") {
			t.Errorf("End beside an archiver: %v", err)
		}
		time.Sleep(3 * second)
		stop()
		r.Stop(1)
		r.Restart(1)
		time.Sleep(40 * second)
		for i := range 3 {
			if r.warning(i, copycat.ConditionArchiveLagging) == "" {
				t.Errorf("node %d does not warn", i)
			}
		}
		r.must(r.Node(1).WaitHealthy(t.Context()))
		r.must(archive.End(t.Context(), r.Node(2)))
		r.Stop(1)
		r.Restart(1)
		time.Sleep(10 * second)
		r.expectNoWarnings()
		if lag := r.metric(1, lagMetric); lag != -1 {
			t.Errorf("after End, the lag is %v", lag)
		}
	})
}

func TestIdleCluster(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.archive(archive.Options{})
		r.archiveOn(1, new(memstore.Store), archive.Options{}) // two archives must not keep each other busy
		r.count(c, 2*second)
		time.Sleep(2 * time.Minute) // a round of digests follows the last change
		for minute := range 3 {
			requests := r.store.Requests()
			for range 60 {
				time.Sleep(second)
				for _, s := range r.Node(minute).Status().Structures {
					if !s.Quiet {
						t.Fatalf("%s is active", s.ID)
					}
				}
			}
			if requests = r.store.Requests() - requests; requests > 3 {
				t.Errorf("%d requests in a minute", requests)
			}
		}
		r.expectNoWarnings()
		r.expect(r.Node(0), c, time.Now().Add(-70*second)) // long after the last commit
	})
}

func (r *rig) size() (n int) {
	for _, object := range r.store.Objects() {
		n += len(object)
	}
	return n
}

func TestRetention(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		const keep = 40 * second
		cc := r.Node(0)
		idle, busy := r.counter(cc, "idle"), r.counter(cc, "busy")
		r.archive(archive.Options{Keep: keep})
		r.count(idle, 2*second)
		busy.padding = 100 << 10
		r.count(busy, 2*keep)
		objects, size := len(r.store.Objects()), r.size()
		r.count(busy, 3*keep)
		if len(r.store.Objects()) > objects*3/2 || r.size() > size*3/2 {
			t.Errorf("%d objects of %d bytes have grown to %d of %d", objects, size, len(r.store.Objects()), r.size())
		}
		for ago := keep; ago > 0; ago -= second {
			r.verify(time.Now().Add(-ago))
		}
		r.expect(cc, busy, time.Now().Add(second-keep))
		r.expect(cc, idle, time.Now().Add(second-keep))
		_, err := archive.Open(t.Context(), r.store, archive.Point{Time: time.Now().Add(-2 * keep)})
		if e := as[*archive.NotCoveredError](t, err); e.After.IsZero() {
			t.Error(err)
		}

		busy.padding = 0
		r.failRequests(fmt.Errorf("access denied: %w", fs.ErrPermission), memstore.Delete)
		r.count(busy, 20*second)
		if cause := r.warning(0, copycat.ConditionArchiveFailed); !strings.Contains(cause, "delete") || r.metric(0, lagMetric) > 3 {
			t.Errorf("denied deletions are reported as %q", cause)
		}
		r.store.SetHook(nil)
		r.count(busy, 65*second)
		r.expectNoWarnings()
	})
}

// An expiry rule removes an idle structure's base. The archiver notices, and replaces it.
func TestExpiredBaseIsReplaced(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.count(c, second)
		r.archive(archive.Options{})
		time.Sleep(5 * second)
		for name := range r.store.Objects() {
			if strings.Contains(name, "/data/") {
				r.must(r.store.Delete(t.Context(), name))
			}
		}
		if err := r.timeline().Damage; !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the description has the damage %v", err)
		}
		time.Sleep(61 * time.Minute)
		if cause := r.warning(0, copycat.ConditionArchiveFailed); !strings.Contains(cause, "missing") {
			t.Errorf("the warning is %q", cause)
		}
		r.count(c, second)
		r.expect(r.Node(0), c, time.Now())
	})
}

func TestWriterContinuesAfterCorruptRound(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		stop := r.archive(archive.Options{})
		r.count(c, 8*second)
		stop()
		r.store.Put(r.timeline().Name+"/round/0000000000000006", []byte("garbage"))
		r.archive(archive.Options{})
		r.count(c, 4*second)
		d := r.timeline()
		if len(d.Ranges) != 2 {
			t.Fatalf("ranges: %v", d.Ranges)
		}
		for _, at := range []time.Time{d.Ranges[0].To, d.Ranges[1].From, d.Ranges[1].To} {
			r.expect(r.Node(0), c, at)
		}
	})
}

func TestWrongClockOfArchiver(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(1), "orders")
		r.StepClock(0, 30*24*time.Hour)
		r.archiveOn(0, r.store, archive.Options{})
		r.count(c, 6*second)
		r.expect(r.Node(1), c, time.Now().Add(-second))
	})
}

// The archiver holds no replica, and reads large changes over the network.
func TestArchiverWithoutReplicas(t *testing.T) {
	long.Only(t)
	t.Parallel()
	client := func(i int, cfg *copycat.Config) { cfg.NonVoting = i == 1 }
	simulateWith(t, virtual.Options{Nodes: 2, Configure: client}, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		stop := r.archiveOn(1, r.store, archive.Options{})
		c.padding = 500 << 10
		r.count(c, 4*second)
		stop()
		if commits := r.verify(time.Time{}).Structures[0].Commits; commits < uint64(len(c.acked)) {
			t.Errorf("the last round has %d of %d commits", commits, len(c.acked))
		}
		r.expect(r.Node(0), c, time.Now())
	})
}
