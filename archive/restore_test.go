package archive_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func TestRestoresEverySecond(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(1), "orders")
		r.count(c, second)
		r.archive(archive.Options{})
		time.Sleep(second)
		began := time.Now()
		r.count(c, 6*second)
		for at := began; at.Before(began.Add(7 * second)); at = at.Add(second) {
			r.expect(r.Node(2), c, at)
		}
		if d := r.timeline(); len(d.Ranges) != 1 || len(d.Gaps) != 0 || d.Damage != nil || d.Bytes == 0 {
			t.Errorf("%+v", d)
		}
		r.expectNoWarnings()

		for _, at := range []time.Time{began.Add(-time.Hour), time.Now().Add(time.Hour)} {
			_, err := archive.Open(t.Context(), r.store, archive.Point{Time: at})
			e := as[*archive.NotCoveredError](t, err)
			if e.Before.IsZero() != at.Before(began) || e.After.IsZero() == at.Before(began) || errors.Is(err, copycat.ErrBackupIncomplete) {
				t.Fatal(err)
			}
			r.verify(time.Unix(0, max(e.Before.UnixMilli(), e.After.UnixMilli())*1e6))
		}
	})
}

// A dropped structure stays restorable, and one that is created again does not inherit its log.
func TestDeletedAndRecreated(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		r.archive(archive.Options{})
		cc, orders := r.Node(0), copycat.NamedID("orders")
		first := r.counter(cc, "orders")
		r.count(first, 8*second)
		existed := time.Now().Add(-second)
		r.must(cc.DeleteDataStructure(t.Context(), orders))
		time.Sleep(4 * second)
		gone := time.Now()
		time.Sleep(second)
		r.must(cc.CreateDataStructure(t.Context(), orders))
		again := r.counter(cc, "orders")
		r.count(again, 4*second)

		r.expect(cc, again, time.Now())
		r.expect(cc, first, existed)
		if _, err := r.restore(cc, "orders", archive.Point{Time: gone}); !errors.Is(err, copycat.ErrUnknownStructure) {
			t.Errorf("while it was deleted: %v", err)
		}

		// A restore overwrites nothing.
		in, err := archive.Open(t.Context(), r.store, archive.Point{Time: existed})
		r.must(err)
		if _, err := copycat.RestoreStructure(t.Context(), cc, in, orders, copycat.RestoreOptions{}); !errors.Is(err, copycat.ErrExists) {
			t.Errorf("over an existing structure: %v", err)
		}
		r.must(in.Close())
	})
}

func TestKeyRotationLeavesNoHole(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		ring, err := copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
		r.must(err)
		cc, err := copycat.Encrypted(r.Node(1), ring)
		r.must(err)
		r.archiveOn(0, r.store, archive.Options{})
		c := r.counter(cc, "secrets")
		_, err = c.m.Put(t.Context(), "password", "correct horse")
		r.must(err)
		r.count(c, 4*second)
		rotated := time.Now()
		r.must(errors.Join(ring.Add(2, bytes.Repeat([]byte{2}, 32)), ring.Use(2)))
		r.count(c, 20*second)

		d := r.timeline()
		if len(d.Gaps) > 0 || len(d.Keys) != 2 || d.Keys[0].ID != 1 || !d.Keys[0].Until.After(rotated) || !d.Keys[1].Until.IsZero() {
			t.Fatalf("gaps %v, keys %v", d.Gaps, d.Keys)
		}
		if keys := r.verify(time.Time{}).Structures[0].Keys; !slices.Equal(keys, []copycat.KeyID{2}) {
			t.Errorf("the latest moment needs the keys %v", keys)
		}
		for name, object := range r.store.Objects() {
			if bytes.Contains(object, []byte("correct horse")) {
				t.Errorf("%s has plain text", name)
			}
		}
		for at := rotated; at.Before(rotated.Add(20 * second)); at = at.Add(3 * second) {
			r.expect(cc, c, at)
		}
	})
}

func TestGrowingStore(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, encrypted := range []bool{false, true} {
		t.Run(fmt.Sprint("encrypted=", encrypted), func(t *testing.T) {
			simulate(t, 3, func(t *testing.T, r *rig) {
				r.SetLatency(0, 1, 20*time.Millisecond)
				r.SetLatency(0, 2, 30*time.Millisecond)
				options := []sharded.Option{sharded.WithShards(2)}
				if encrypted {
					ring, err := copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
					r.must(err)
					options = append(options, sharded.WithKeyring(ring))
				}
				r.archiveOn(0, r.store, archive.Options{Interval: 50 * time.Millisecond})
				time.Sleep(second)
				created := time.Now()
				s, err := sharded.Open[int](t.Context(), r.Node(1), "users", options...)
				r.must(err)
				const keys = 100
				for i := range keys {
					_, err := s.Put(t.Context(), fmt.Sprint("key ", i), i)
					r.must(err)
				}
				time.Sleep(3 * second)
				began := time.Now()
				r.must(s.Grow(t.Context(), 5))
				took := time.Since(began)
				time.Sleep(second)
				r.must(s.Close(t.Context()))
				r.must(r.Node(1).DeleteDataStructure(t.Context(), copycat.NamedID("users")))
				time.Sleep(second)
				for at, end := created, time.Now(); at.Before(end); at = at.Add(50 * time.Millisecond) {
					r.verify(at)
				}
				for at := began; at.Before(began.Add(took)); at = at.Add(took / 4) {
					as, err := r.restore(r.Node(1), "users", archive.Point{Time: at})
					r.must(err)
					restored, err := sharded.Open[int](t.Context(), r.Node(1), as, options...)
					r.must(err)
					page, err := restored.List(t.Context(), sharded.Query{Limit: 2 * keys})
					if err != nil || len(page.Entries) != keys {
						t.Errorf("after %v of growth: %d keys, %v", at.Sub(began), len(page.Entries), err)
					}
					r.must(restored.Close(t.Context()))
				}
			})
		})
	}
}

// A long read delay neither stalls the rounds nor shows a change early.
func TestReadDelay(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "delayed", kv.WithPlacement(copycat.WithReadDelay(5*second)))
		r.archive(archive.Options{})
		time.Sleep(10 * second)
		began := time.Now()
		var others sync.WaitGroup
		others.Go(func() { // which keep the end of the log hidden
			for range 30 {
				others.Go(func() { _, _ = c.m.Put(t.Context(), "other", "") })
				time.Sleep(700 * time.Millisecond)
			}
		})
		r.count(c, 20*second)
		others.Wait()
		if d := r.timeline(); len(d.Ranges) != 1 || d.Ranges[0].From.After(began) {
			t.Fatalf("ranges %v, gaps %v", d.Ranges, d.Gaps)
		}
		for _, acked := range c.acked[:3] {
			r.expect(r.Node(0), c, acked.Add(3*second))
		}
	})
}

func TestStructureWithoutQuorumIsStale(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		r.archiveOn(0, r.store, archive.Options{})
		lone := r.counter(r.Node(2), "lone", kv.WithPlacement(copycat.WithVoters(1), copycat.WithPinnedDataCenters("dc3")))
		c := r.counter(r.Node(0), "orders")
		r.count(lone, 4*second)
		r.Crash(2)
		r.count(c, 12*second)

		at := time.Now()
		_, err := archive.Open(t.Context(), r.store, archive.Point{Time: at})
		e := as[*archive.NotCoveredError](t, err)
		if !errors.Is(err, copycat.ErrBackupIncomplete) || len(e.Stale) != 1 || e.Stale[0].Name != "lone" {
			t.Fatal(err)
		}
		r.verify(e.Before)
		info, err := verify(t.Context(), r.store, archive.Point{Time: at, AllowIncomplete: true})
		if err != nil || len(info.Structures) != 2 {
			t.Errorf("%d structures, %v", len(info.Structures), err)
		}
		if cause := r.warning(1, copycat.ConditionArchiveFailed); !strings.Contains(cause, copycat.NamedID("lone").String()) {
			t.Errorf("the warning is %q", cause)
		}
		r.expect(r.Node(0), c, at)

		r.Restart(2)
		time.Sleep(10 * second)
		r.verify(time.Time{})
		if gaps := r.timeline().Gaps; !slices.ContainsFunc(gaps, func(g archive.Gap) bool { return g.Partial }) {
			t.Errorf("gaps: %v", gaps)
		}
		r.expectNoWarnings()
	})
}

// Every object is corrupted and then removed in turn. A restore is either the same, or names the object.
func TestDamageIsNamed(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		stop := r.archive(archive.Options{Keep: 40 * second})
		r.count(c, 14*second)
		stop()
		read := func(at time.Time) ([]byte, error) {
			in, err := archive.Open(t.Context(), r.store, archive.Point{Time: at})
			if err != nil {
				return nil, err
			}
			defer func() { r.must(in.Close()) }()
			return io.ReadAll(in)
		}
		times, want := []time.Time{c.acked[10], c.acked[len(c.acked)-5]}, [2][]byte{}
		for i, at := range times {
			var err error
			want[i], err = read(at)
			r.must(err)
		}
		named := 0
		for name, object := range r.store.Objects() {
			flipped := bytes.Clone(object)
			flipped[len(flipped)/2] ^= 1
			for _, damage := range []func(){func() { r.store.Put(name, flipped) }, func() { r.must(r.store.Delete(t.Context(), name)) }} {
				damage()
				for i, at := range times {
					got, err := read(at)
					if err == nil {
						if !bytes.Equal(got, want[i]) {
							t.Errorf("without %s, the backup differs", name)
						}
						continue
					}
					e := as[*archive.DamageError](t, err)
					if e.Object != name || !errors.Is(err, copycat.ErrBackupCorrupt) {
						t.Errorf("without %s: %v", name, err)
					}
					named++
					for _, works := range []time.Time{e.Before, e.After} {
						if _, err := read(works); err != nil && !works.IsZero() {
							t.Errorf("%v, but: %v", e, err)
						}
					}
					if strings.Contains(name, "/round/") && e.Before.IsZero() && e.After.IsZero() {
						t.Errorf("no moment is named: %v", err)
					}
				}
			}
			r.store.Put(name, object)
		}
		if named < 10 {
			t.Errorf("only %d errors", named)
		}
	})
}
