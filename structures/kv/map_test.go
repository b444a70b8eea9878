package kv

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
)

// open opens the map that is named after the test.
func open[T any](t testing.TB, cc copycat.CopyCat, opts ...Option) *Map[T] {
	t.Helper()
	m, err := Open[T](t.Context(), cc, t.Name(), opts...)
	check(t, err)
	return m
}

func get[T any](t *testing.T, m *Map[T], key string, level ...copycat.ReadLevel) Entry[T] {
	t.Helper()
	e, err := m.Get(t.Context(), key, level...)
	check(t, err)
	return e
}

func TestCluster(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, test := range map[string]func(*testing.T, []copycat.CopyCat){
		"writes": testWrites, "read levels": testReadLevels, "watch": testWatch, "bad input": testBadInput,
		"undecodable": testUndecodable, "aliasing": testAliasing, "conflicts": testConflicts, "aborts": testAborts, "bank": testBank,
	} {
		t.Run(name, func(t *testing.T) {
			modelrig.Simulate(t, 3, func(_ context.Context, t *testing.T, c *modelrig.Cluster) { test(t, c.Nodes) })
		})
	}
}

func testWrites(t *testing.T, nodes []copycat.CopyCat) {
	ctx, a, b := t.Context(), open[int](t, nodes[0]), open[int](t, nodes[1])
	r, err := a.CompareAndSwap(ctx, "k", 0, 10)
	check(t, err)
	wantError(t, errorOf(r.Previous()), ErrNotFound)
	wantError(t, errorOf(b.CompareAndSwap(ctx, "k", 0, 11)), ErrConflict)
	r, err = b.Put(ctx, "k", 12)
	check(t, err)
	old, err := r.Previous()
	check(t, err)
	equal(t, old.Value, 10)
	equal(t, get(t, a, "k"), Entry[int]{Key: "k", Value: 12, Revision: 2, CreateRevision: 1, Version: 2})

	wantError(t, errorOf(a.CompareAndDelete(ctx, "k", 1)), ErrConflict)
	wantError(t, errorOf(a.Batch().Put("x", 1).Require("k", 1).Commit(ctx)), ErrConflict)
	r, err = a.CompareAndDelete(ctx, "k", 2)
	check(t, err)
	old, err = r.Previous()
	check(t, err)
	equal(t, old.Value, 12)
	r, err = a.Delete(ctx, "k")
	check(t, err)
	equal(t, r.Revision, 3)

	check(t, errorOf(a.Batch().Put("p/1", 1).Put("p/2", 2).Put("q", 3).Commit(ctx)))
	before, err := b.View(ctx)
	check(t, err)
	deleted, err := b.DeleteRange(ctx, Prefix("p/"))
	check(t, err)
	equal(t, deleted, 2)
	equal(t, before.Len(), 3)
	check(t, errorOf(before.Get("p/1")))
	same(t, take(t, a.Range(ctx, Span{}), all), []Entry[int]{get(t, b, "q")})

	check(t, a.Close(ctx))
	check(t, a.Close(ctx))
	wantError(t, errorOf(a.Get(ctx, "q", copycat.LocalRead)), structures.ErrClosed)
	wantError(t, errorOf(a.Put(ctx, "q", 4)), structures.ErrClosed)
	wantError(t, firstError(a.Range(ctx, Span{})), structures.ErrClosed)
	wantError(t, firstError(a.Watch(ctx, Span{}, 0)), structures.ErrClosed)
	equal(t, get(t, open[int](t, nodes[2]), "q", copycat.LocalRead).Value, 3)
}

func testReadLevels(t *testing.T, nodes []copycat.CopyCat) {
	a, b := open[int](t, nodes[0]), open[int](t, nodes[1])
	for i := range 30 {
		check(t, errorOf(a.Put(t.Context(), "k", i)))
		levels := []copycat.ReadLevel{copycat.AtLeast(a.Position()), copycat.Linearizable, copycat.BoundedStaleness(time.Nanosecond)}
		equal(t, get(t, b, "k", levels[i%3]).Value, i)
		equal(t, get(t, a, "k", copycat.LocalRead).Value, i)
	}
}

func describe(events []Event[int]) (out []string) {
	value := func(e *Entry[int]) string {
		if e == nil {
			return "-"
		}
		return strconv.Itoa(e.Value)
	}
	for _, e := range events {
		out = append(out, fmt.Sprintf("%d %v %s %s %s", e.Revision, e.Type, e.Key, value(e.Old), value(e.New)))
	}
	return out
}

func testWatch(t *testing.T, nodes []copycat.CopyCat) {
	ctx, a, b := t.Context(), open[int](t, nodes[0]), open[int](t, nodes[1])
	events := b.Watch(ctx, Prefix("w"), 0)
	check(t, errorOf(a.Batch().Put("w1", 1).Put("other", 0).Put("w2", 2, WithSession()).Commit(ctx)))
	session, err := a.Session(ctx)
	check(t, err)
	equal(t, get(t, b, "w2").Session, session.ID())
	check(t, errorOf(a.Put(ctx, "w1", 3)))
	check(t, errorOf(a.Delete(ctx, "w1")))
	check(t, a.Close(ctx))
	check(t, errorOf(b.Put(ctx, "w3", 4, WithTTL(20*time.Millisecond))))
	same(t, describe(take(t, events, 7)), []string{
		"1 put w1 - 1", "1 put w2 - 2", "2 put w1 1 3", "3 delete w1 3 -", "4 expire w2 2 -", "5 put w3 - 4", "6 expire w3 4 -",
	})

	interrupted, cancel := context.WithCancel(ctx)
	defer cancel()
	seen := 0
	for _, err = range b.Watch(interrupted, Span{}, 1) {
		cancel()
		seen++
	}
	wantError(t, err, context.Canceled)
	equal(t, seen, 4) // the whole first revision, and the error

	check(t, b.SetHistory(ctx, 2, 1000))
	late := open[int](t, nodes[2])
	compacted, ok := errors.AsType[*CompactedError](firstError(late.Watch(ctx, Span{}, 4)))
	equal(t, ok, true)
	equal(t, *compacted, CompactedError{Revision: 4, Oldest: 5})
	same(t, describe(take(t, late.Watch(ctx, Key("w3"), 5), 1)), []string{"5 put w3 - 4"})
}

func testBadInput(t *testing.T, nodes []copycat.CopyCat) {
	ctx, m := t.Context(), open[string](t, nodes[0])
	key, value := strings.Repeat("k", structures.MaxKeyBytes), strings.Repeat("v", structures.MaxValueBytes)
	for want, errs := range map[error][]error{
		structures.ErrTooLarge: {
			errorOf(m.Put(ctx, key+"k", "")),
			errorOf(m.Put(ctx, "k", value+"v")),
			errorOf(m.Batch().Put("a", "").Put("k", value+"v").Commit(ctx)),
			m.Txn(ctx, func(tx *Txn[string]) error {
				return errors.Join(tx.Put("a", value), tx.Put("b", value), tx.Put("c", value), tx.Put("d", value))
			}),
		},
		structures.ErrInvalid: {
			errorOf(m.Get(ctx, "")),
			errorOf(m.Delete(ctx, "")),
			errorOf(m.Put(ctx, "k", "", WithTTL(0))),
			errorOf(m.Put(ctx, "k", "", WithTTL(math.MaxInt64))),
			errorOf(m.Put(ctx, "k", "", nil)),
			m.SetHistory(ctx, 0, 1),
			m.Txn(ctx, nil),
			m.Txn(ctx, func(tx *Txn[string]) error { _, _ = tx.Put("a", ""), tx.Put("", ""); return nil }),
			errorOf(Open[int](ctx, nodes[0], "")),
			errorOf(Open[int](ctx, nil, "name")),
			errorOf(Open[int](ctx, nodes[0], "name", nil)),
			errorOf(Open[int](ctx, nodes[0], "name", WithCodec(copycat.DefaultCodec[string]()))),
		},
		structures.ErrEncode: {errorOf(open[float64](t, nodes[0]).Put(ctx, "k", math.NaN()))},
	} {
		for _, err := range errs {
			wantError(t, err, want)
		}
	}
	r, err := m.Put(ctx, key, value)
	check(t, err)
	equal(t, r.Revision, 1)
}

func testUndecodable(t *testing.T, nodes []copycat.CopyCat) {
	ctx, texts, numbers := t.Context(), open[string](t, nodes[0]), open[int](t, nodes[1])
	check(t, errorOf(texts.Batch().Put("a", "cat").Put("b", "7").Commit(ctx)))
	var got []string
	for e, err := range numbers.Range(ctx, Span{}) {
		got = append(got, fmt.Sprint(e.Key, e.Value, errors.Is(err, structures.ErrDecode)))
	}
	same(t, got, []string{"a0 true", "b7 false"})
	wantError(t, firstError(numbers.Watch(ctx, Span{}, 1)), structures.ErrDecode)
	e, err := numbers.Get(ctx, "a")
	wantError(t, err, structures.ErrDecode)
	r, err := numbers.CompareAndSwap(ctx, "a", e.Revision, 1)
	check(t, err)
	wantError(t, errorOf(r.Previous()), structures.ErrDecode)
	equal(t, get(t, texts, "a").Value, "1")
}

// sharingCodec breaks the contract of copycat.Codec.
type sharingCodec struct{}

func (sharingCodec) Encode(b []byte) ([]byte, error) { return b, nil }
func (sharingCodec) Decode(b []byte) ([]byte, error) { return b, nil }

func testAliasing(t *testing.T, nodes []copycat.CopyCat) {
	for _, m := range []*Map[[]byte]{open[[]byte](t, nodes[0]), open[[]byte](t, nodes[0], WithCodec(sharingCodec{}))} {
		value := []byte("cat")
		check(t, errorOf(m.Put(t.Context(), "k", value)))
		clear(value)
		clear(get(t, m, "k").Value)
		equal(t, string(get(t, m, "k").Value), "cat")
	}
}

func testConflicts(t *testing.T, nodes []copycat.CopyCat) {
	ctx, a, b := t.Context(), open[int](t, nodes[0]), open[int](t, nodes[1])
	for _, c := range []struct {
		name      string
		meanwhile *Batch[int]
		attempts  int
	}{
		{"disjoint", b.Batch().Put("elsewhere", 1), 1},
		{"blind write", b.Batch().Put("out", 1), 1},
		{"absent key appears", b.Batch().Put("k", 1), 2},
		{"key changes", b.Batch().Put("k", 2), 2},
		{"phantom", b.Batch().Put("r/1", 1), 2},
		{"same count", b.Batch().Delete("r/1").Put("r/2", 1), 2},
		{"deletion in range", b.Batch().Delete("r/2"), 2},
	} {
		attempts := 0
		check(t, a.Txn(ctx, func(tx *Txn[int]) error {
			e, _ := tx.Get("k")
			n := len(take(t, tx.Range(Prefix("r/")), all))
			if attempts++; attempts == 1 {
				check(t, errorOf(c.meanwhile.Commit(ctx)))
			}
			return tx.Put("out", e.Value+n)
		}))
		if attempts != c.attempts {
			t.Errorf("%s: %d attempts, want %d", c.name, attempts, c.attempts)
		}
	}
}

func testAborts(t *testing.T, nodes []copycat.CopyCat) {
	ctx, m := t.Context(), open[int](t, nodes[0])
	equal(t, m.Txn(ctx, func(tx *Txn[int]) error { check(t, tx.Put("k", 1)); return ErrConflict }), ErrConflict)
	wantError(t, errorOf(m.Get(ctx, "k")), ErrNotFound)

	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	attempts := 0
	wantError(t, m.Txn(limited, func(tx *Txn[int]) error {
		if attempts++; attempts == 4 {
			cancel()
		}
		e, _ := tx.Get("k")
		check(t, errorOf(m.Put(ctx, "k", attempts)))
		return tx.Put("never", e.Value)
	}), context.Canceled)
	wantError(t, errorOf(m.Get(ctx, "never")), ErrNotFound)

	// A closed handle cannot propose, and a read-only transaction does not need to.
	var leaked *Txn[int]
	check(t, m.Txn(ctx, func(tx *Txn[int]) error {
		leaked = tx
		return errors.Join(m.Close(ctx), errorOf(tx.Get("k")))
	}))
	wantError(t, leaked.Put("k", 1), structures.ErrInvalid)
}

// Transfers open and close accounts. Every revision must hold the same total.
func testBank(t *testing.T, nodes []copycat.CopyCat) {
	const total, accounts, tellers, transfers = 100, 6, 6, 20
	ctx, auditor := t.Context(), open[int](t, nodes[0])
	check(t, errorOf(auditor.Put(ctx, "0", total)))
	var group errgroup.Group
	for i := range tellers {
		m, random := open[int](t, nodes[i%len(nodes)]), rand.New(rand.NewPCG(uint64(i), 0))
		transfer := func(tx *Txn[int]) error {
			from, err := Entry[int]{}, ErrNotFound
			for errors.Is(err, ErrNotFound) {
				from, err = tx.Get(strconv.Itoa(random.IntN(accounts)))
			}
			amount := min(from.Value, 1+random.IntN(40))
			err = errors.Join(err, tx.Put(from.Key, from.Value-amount))
			if amount == from.Value {
				err = errors.Join(err, tx.Delete(from.Key))
			}
			key := strconv.Itoa(random.IntN(accounts))
			to, _ := tx.Get(key)
			return errors.Join(err, tx.Put(key, to.Value+amount))
		}
		group.Go(func() (err error) {
			for range transfers {
				err = errors.Join(err, m.Txn(ctx, transfer))
			}
			return err
		})
	}
	check(t, group.Wait())
	end, err := auditor.Put(ctx, "end", 0)
	check(t, err)
	equal(t, end.Revision, 2+tellers*transfers)
	sum, revision := 0, uint64(1)
	for e, err := range auditor.Watch(ctx, Span{}, 1) {
		check(t, err)
		if e.Revision != revision {
			equal(t, sum, total)
		}
		if revision = e.Revision; revision == end.Revision {
			break
		}
		if e.Old != nil {
			sum -= e.Old.Value
		}
		if e.New != nil {
			sum += e.New.Value
		}
	}
}

func TestRestartKeepsHistoryAndExpiresKeys(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), copycattest.StartCluster(t, 1, func(c *copycat.Config) { c.SnapshotEntries = 10 })
	m := open[int](t, c.Nodes[0])
	check(t, errorOf(m.Batch().Put("kept", 1, WithTTL(time.Hour)).Put("bound", 2, WithSession()).Commit(ctx)))
	kept := get(t, m, "kept")
	for tick := time.Tick(5 * time.Millisecond); ; <-tick {
		check(t, errorOf(m.Put(ctx, "filler", 0)))
		if s, _ := c.Nodes[0].DataStructureStatus(copycat.NamedID(t.Name())); s.Snapshot > 10 {
			break
		}
	}
	check(t, errorOf(m.Put(ctx, "brief", 3, WithTTL(50*time.Millisecond))))
	c.Nodes[0].Shutdown()
	wantError(t, firstError(m.Watch(ctx, Span{}, 0)), structures.ErrClosed)

	m = open[int](t, c.Start(0))
	equal(t, get(t, m, "kept"), kept)
	for _, key := range []string{"bound", "brief"} {
		equal(t, take(t, m.Watch(ctx, Key(key), 1), 2)[1].Type, EventExpire)
	}
}

func TestExpiry(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), copycattest.StartCluster(t, 1)
	m := open[int](t, c.Nodes[0], WithSessionTTL(time.Minute))
	session, err := m.Session(ctx)
	check(t, err)
	check(t, errorOf(m.Batch().Put("hour", 1, WithTTL(time.Hour)).Put("day", 2, WithTTL(24*time.Hour)).Put("bound", 3, WithSession()).Commit(ctx)))
	c.ExpireSessions(0)
	<-session.Done()
	same(t, describe(take(t, m.Watch(ctx, Span{}, 2), 1)), []string{"2 expire bound 3 -"})

	check(t, m.Close(ctx)) // the deadline passes while nobody subscribes
	c.AdvanceTime(2 * time.Hour)
	m = open[int](t, c.Nodes[0])
	same(t, take(t, m.Range(ctx, Span{}, copycat.LocalRead), all), []Entry[int]{get(t, m, "day")})
}
