package structures_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

type (
	oldAccount struct{ Balance int }
	newAccount struct {
		Balance int
		Frozen  bool
	}
)

func expectFrozenKept(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, structures.ErrUnknownField) || !strings.Contains(err.Error(), `"Frozen"`) || !strings.Contains(err.Error(), "omitzero") {
		t.Errorf("%s returns %v", what, err)
	}
}

func TestOldHandleOfAMapErasesNoField(t *testing.T) {
	type txn = kv.Txn[oldAccount]
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		ctx, cc := t.Context(), c.Node(0)
		raw, older := rig.Must(kv.Open[string](ctx, cc, "m"))(t), rig.Must(kv.Open[oldAccount](ctx, cc, "m"))(t)
		discarding := rig.Must(kv.Open[oldAccount](ctx, cc, "m", kv.WithDiscardUnknown()))(t)
		afterGet := func(write func(*txn, oldAccount) error) func(*kv.Map[oldAccount], uint64) error {
			return func(m *kv.Map[oldAccount], _ uint64) error {
				return m.Txn(ctx, func(tx *txn) error {
					e, _ := tx.Get("amy") // a value that cannot be decoded is replaced
					return write(tx, e.Value)
				})
			}
		}
		for name, w := range map[string]struct {
			rewrites bool
			write    func(m *kv.Map[oldAccount], revision uint64) error
		}{
			"Get and Put": {true, afterGet(func(tx *txn, a oldAccount) error { return tx.Put("amy", oldAccount{a.Balance + 1}) })},
			"a move":      {true, afterGet(func(tx *txn, a oldAccount) error { return errors.Join(tx.Delete("amy"), tx.Put("bob", a)) })},
			"a move with an edit": {true, afterGet(func(tx *txn, a oldAccount) error {
				return errors.Join(tx.Delete("amy"), tx.Put("bob", oldAccount{a.Balance + 1}))
			})},
			"Range and Put": {true, func(m *kv.Map[oldAccount], _ uint64) error {
				return m.Txn(ctx, func(tx *txn) error {
					for e, err := range tx.Range(kv.Prefix("a")) {
						if err != nil {
							continue // it leaves a value that it cannot decode
						}
						_ = tx.Put(e.Key, e.Value) // the transaction returns the error
					}
					return nil
				})
			}},
			"CompareAndSwap": {true, func(m *kv.Map[oldAccount], revision uint64) error {
				return rig.Err(m.CompareAndSwap(ctx, "amy", revision, oldAccount{}))
			}},
			"Require and Put": {true, func(m *kv.Map[oldAccount], revision uint64) error {
				return rig.Err(m.Batch().Put("amy", oldAccount{}).Require("amy", revision).Commit(ctx))
			}},
			"a put of another key": {false, afterGet(func(tx *txn, a oldAccount) error { return tx.Put("bob", a) })},
			"a deletion":           {false, afterGet(func(tx *txn, _ oldAccount) error { return tx.Delete("amy") })},
			"a put without a read": {false, func(m *kv.Map[oldAccount], _ uint64) error {
				return m.Txn(ctx, func(tx *txn) error { return tx.Put("amy", oldAccount{}) })
			}},
			"Put": {false, func(m *kv.Map[oldAccount], _ uint64) error { return rig.Err(m.Put(ctx, "amy", oldAccount{})) }},
		} {
			store := func(data string) uint64 { return rig.Must(raw.Put(ctx, "amy", data))(t).Revision }
			for _, field := range []string{"true", "false", "0", `""`, "[]", "{}"} { // a zero may be behind a pointer
				stored := `{"Balance":10,"Frozen":` + field + `}`
				if err := w.write(older, store(stored)); w.rewrites {
					expectFrozenKept(t, name+" on "+stored, err)
					rig.Equal(t, rig.Must(raw.Get(ctx, "amy"))(t).Value, stored)
				} else if err != nil {
					t.Errorf("%s returns %v", name, err)
				}
				rig.Is(t, w.write(discarding, store(stored)), nil)
			}
			for _, harmless := range []string{`{"Balance":10,"Frozen":null}`, `{"Balance":"ten","Frozen":true}`, `{"Frozen":tr`, ""} {
				if err := w.write(older, store(harmless)); err != nil {
					t.Errorf("%s on %s returns %v", name, harmless, err)
				}
			}
		}
		revision := rig.Must(raw.Put(ctx, "amy", `{"Frozen":true}`))(t).Revision
		for _, wrong := range []uint64{0, revision - 1, revision + 1} {
			rig.Is(t, rig.Err(older.CompareAndSwap(ctx, "amy", wrong, oldAccount{})), kv.ErrConflict)
		}
	})
}

// The old process gets each revision from the new one, before its own copy has that write.
func TestLaggingOldHandleErasesNoField(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx, frozen := t.Context(), newAccount{10, true}
		newMap, oldMap := rig.Must(kv.Open[newAccount](ctx, c.Node(0), "m"))(t), rig.Must(kv.Open[oldAccount](ctx, c.Node(2), "m"))(t)
		newValue, oldValue := rig.Must(value.Open[newAccount](ctx, c.Node(0), "v"))(t), rig.Must(value.Open[oldAccount](ctx, c.Node(2), "v"))(t)
		newStore := rig.Must(sharded.Open[newAccount](ctx, c.Node(0), "s", sharded.WithShards(1)))(t)
		oldStore := rig.Must(sharded.Open[oldAccount](ctx, c.Node(2), "s"))(t)
		time.Sleep(10 * time.Second)
		c.SetLatency(0, 2, 50*time.Millisecond)
		c.SetLatency(1, 2, 50*time.Millisecond)

		revision := rig.Must(newMap.Put(ctx, "amy", frozen))(t).Revision
		expectFrozenKept(t, "the map", rig.Err(oldMap.CompareAndSwap(ctx, "amy", revision, oldAccount{})))

		revision = rig.Must(newValue.Set(ctx, frozen))(t)
		expectFrozenKept(t, "the value", rig.Err(oldValue.CompareAndSwap(ctx, revision, oldAccount{})))
		rig.Is(t, rig.Err(oldValue.CompareAndSwap(ctx, revision+1, oldAccount{})), value.ErrConflict)
		discarding := rig.Must(value.Open[oldAccount](ctx, c.Node(1), "v", value.WithDiscardUnknown()))(t)
		rig.Must(oldValue.CompareAndSwap(ctx, rig.Must(discarding.CompareAndSwap(ctx, revision, oldAccount{}))(t), oldAccount{}))(t)

		revision = rig.Must(newStore.Put(ctx, "amy", frozen))(t).Revision
		expectFrozenKept(t, "the store", rig.Err(oldStore.Put(ctx, "amy", oldAccount{}, sharded.IfRevision(revision))))
		expectFrozenKept(t, "its batch", rig.Err(oldStore.Batch().Require("amy", revision).Put("amy", oldAccount{}).Commit(ctx)))
		rig.Is(t, rig.Err(oldStore.Put(ctx, "amy", oldAccount{}, sharded.IfRevision(revision+1))), sharded.ErrConflict)
		e, _, err := newStore.Get(ctx, "amy", copycat.Linearizable)
		rig.Equal(t, rig.Must(e, err)(t).Value, frozen)
		discardingStore := rig.Must(sharded.Open[oldAccount](ctx, c.Node(1), "s", sharded.WithDiscardUnknown()))(t)
		revision = rig.Must(discardingStore.Put(ctx, "amy", oldAccount{}, sharded.IfRevision(revision)))(t).Revision
		for _, isReplay := range []bool{false, true} {
			result := rig.Must(oldStore.Put(ctx, "amy", oldAccount{1}, sharded.IfRevision(revision), sharded.WithIdempotencyKey("once")))(t)
			rig.Equal(t, result.Replayed, isReplay)
		}
	})
}
