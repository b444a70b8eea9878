//go:build system

package workloads

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

func openMap(ctx context.Context, cc copycat.CopyCat, name string) (*kv.Map[int], error) {
	return kv.Open[int](ctx, cc, name, kv.WithSessionTTL(sessionTTL))
}

// kvOperation acts on one key. Values are unique, so the value Old stands for its Revision. 0 means absent.
type kvOperation struct {
	Do, Key  string
	New, Old int
	Revision uint64
}

// kvAnswer is the entry before the operation.
type kvAnswer struct {
	Value    int
	Revision uint64
	Conflict bool
}

var kvWorkload = workload[*kv.Map[int], kvOperation, kvAnswer]{
	name: "kv",
	open: openMap,
	do: func(ctx context.Context, m *kv.Map[int], q kvOperation) (kvAnswer, error) {
		previous := func(r kv.Result[int], err error) (kv.Entry[int], error) {
			if err != nil {
				return kv.Entry[int]{}, err
			}
			return r.Previous()
		}
		var e kv.Entry[int]
		var err error
		switch q.Do {
		case "get":
			e, err = m.Get(ctx, q.Key)
		case "put":
			e, err = previous(m.Put(ctx, q.Key, q.New))
		case "delete":
			e, err = previous(m.Delete(ctx, q.Key))
		case "swap":
			e, err = previous(m.CompareAndSwap(ctx, q.Key, q.Revision, q.New))
		case "txn":
			err = m.Txn(ctx, func(tx *kv.Txn[int]) error {
				e, _ = tx.Get(q.Key)
				return tx.Put(q.Key, q.New)
			})
		}
		a := kvAnswer{e.Value, e.Revision, q.Do == "swap" && errors.Is(err, kv.ErrConflict)}
		if a.Conflict || errors.Is(err, kv.ErrNotFound) {
			err = nil
		}
		return a, err
	},
}

func TestKV(t *testing.T) {
	keys := []string{"a", "b", "c"}
	c := start(t, kvWorkload)
	c.run(func(cl *client[kvOperation, kvAnswer]) bool {
		key := keys[cl.random.IntN(len(keys))]
		read, _ := cl.call(kvOperation{Do: "get", Key: key})
		q := kvOperation{Do: []string{"put", "delete", "swap", "txn"}[cl.random.IntN(4)], Key: key, Old: read.Value, Revision: read.Revision}
		if q.Do != "delete" {
			q.New = cl.unique()
		}
		_, ok := cl.call(q)
		return ok
	})
	for _, key := range keys {
		history := slices.DeleteFunc(slices.Clone(c.history), func(op operation[kvOperation, kvAnswer]) bool { return op.Input.Key != key })
		checkLinearizable(t, history, 0, func(value int, op operation[kvOperation, kvAnswer]) []int {
			conflict := op.Input.Do == "swap" && op.Input.Old != value
			switch {
			case op.Outcome == succeeded && (op.Answer.Conflict != conflict || !conflict && op.Answer.Value != value):
				return nil
			case conflict || op.Input.Do == "get":
				return []int{value}
			}
			return []int{op.Input.New}
		})
	}
}

// transfer moves money and files a receipt. Without a Receipt it only audits.
type transfer struct {
	From, To, Amount int
	Receipt          string
}

type audit struct{ Total, Receipts, Repeated int }

// Accounts start at zero and may be overdrawn, so the total is always zero.
var bankWorkload = workload[*kv.Map[int], transfer, audit]{
	name: "bank",
	open: openMap,
	do: func(ctx context.Context, m *kv.Map[int], q transfer) (a audit, err error) {
		err = m.Txn(ctx, func(tx *kv.Txn[int]) error {
			add := func(key string, amount int) error {
				e, _ := tx.Get(key)
				if e.Value+amount == 0 {
					return tx.Delete(key)
				}
				return tx.Put(key, e.Value+amount)
			}
			if q.Receipt != "" {
				return errors.Join(add("account/"+strconv.Itoa(q.From), -q.Amount), add("account/"+strconv.Itoa(q.To), q.Amount), add("receipt/"+q.Receipt, 1))
			}
			for e, err := range tx.Range(kv.Prefix("account/")) {
				if err != nil {
					return err
				}
				a.Total += e.Value
			}
			for e, err := range tx.Range(kv.Prefix("receipt/")) {
				if err != nil {
					return err
				}
				a.Receipts, a.Repeated = a.Receipts+1, a.Repeated+e.Value-1
			}
			return nil
		})
		return a, err
	},
}

func TestBank(t *testing.T) {
	const accounts = 4
	c := start(t, bankWorkload)
	c.run(func(cl *client[transfer, audit]) bool {
		if cl.random.IntN(5) == 0 {
			cl.call(transfer{})
		}
		_, ok := cl.call(transfer{cl.random.IntN(accounts), cl.random.IntN(accounts), 1 + cl.random.IntN(3), strconv.Itoa(cl.unique())})
		return ok
	})
	transfers := make(map[outcome]int)
	for _, op := range c.history {
		if op.Input.Receipt != "" {
			transfers[op.Outcome]++
		}
	}
	for _, n := range c.Nodes {
		if got := c.connect(n).must(transfer{}).Receipts; got < transfers[succeeded] || got > transfers[succeeded]+transfers[unknown] {
			t.Errorf("node %d has %d receipts for %d successful and %d unknown transfers", n.Number, got, transfers[succeeded], transfers[unknown])
		}
	}
	for _, op := range c.history {
		if op.Answer.Total != 0 || op.Answer.Repeated != 0 {
			t.Fatalf("failed audit: %+v", op)
		}
	}
}
