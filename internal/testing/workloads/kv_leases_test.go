//go:build system

package workloads

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// tenant keeps a pair of keys under a lease, and uses the lease's ID as a fencing token.
type tenant struct {
	*kv.Map[int]
	lease *kv.Lease
}

// tenantOp registers the tenant, and with Count also runs a slow transaction that reads all tenants' keys.
type tenantOp struct {
	Name  string
	Count bool
}

type tenantAnswer struct {
	Names    []string
	Counted  int
	Token    int // the last one that passed the fence
	Revision uint64
}

// register writes the tenant's keys, under a new lease if the last one has ended.
func (p *tenant) register(ctx context.Context, name string) (err error) {
	for {
		if p.lease == nil {
			if p.lease, err = p.Grant(ctx, sessionTTL); err != nil {
				return err
			}
			go func(l *kv.Lease) { _ = l.KeepAlive(context.Background()) }(p.lease) // the next write notices its end
		}
		attach := kv.WithLease(p.lease.ID())
		_, err = p.Batch().Put("tenant/"+name+"/a", 0, attach).Put("tenant/"+name+"/b", 0, attach).Commit(ctx)
		if !errors.Is(err, kv.ErrLeaseNotFound) {
			return err
		}
		p.lease = nil
	}
}

func (p *tenant) count(ctx context.Context) error {
	return p.Txn(ctx, func(tx *kv.Txn[int]) error {
		for _, err := range tx.Range(kv.Prefix("tenant/")) {
			if err != nil {
				return err
			}
		}
		e, _ := tx.Get("count")
		<-time.After(pace) // long enough for other tenants to write
		return tx.Put("count", e.Value+1)
	})
}

var tenantWorkload = workload[*tenant, tenantOp, tenantAnswer]{
	name: "tenants",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*tenant, error) {
		m, err := openMap(ctx, cc, name)
		return &tenant{Map: m}, err
	},
	do: func(ctx context.Context, p *tenant, q tenantOp) (a tenantAnswer, err error) {
		if err := p.register(ctx, q.Name); err != nil {
			return a, err
		}
		token := uint64(p.lease.ID())
		if _, err := p.Put(ctx, "token", int(token), kv.WithFence("tenants", token)); err != nil && !errors.Is(err, kv.ErrFenced) {
			return a, err
		}
		if q.Count {
			if err := p.count(ctx); err != nil {
				return a, err
			}
		}
		v, err := p.View(ctx)
		if err != nil {
			return a, err
		}
		counted, _ := v.Get("count")
		passed, _ := v.Get("token")
		a = tenantAnswer{slices.Collect(v.List("tenant/", "/")), counted.Value, passed.Value, v.Revision()}
		if keys := slices.Collect(v.Keys(kv.Prefix("tenant/"))); len(keys) != 2*len(a.Names) {
			return a, fmt.Errorf("a lease has lost only some of its keys: %v", keys)
		}
		return a, nil
	},
}

func TestKVLeasesFencesAndSlowTransactions(t *testing.T) {
	c := start(t, tenantWorkload)
	clients := c.run(func(cl *client[tenantOp, tenantAnswer]) bool {
		_, ok := cl.call(tenantOp{strconv.Itoa(cl.id), cl.random.IntN(4) == 0})
		return ok
	})
	var last tenantAnswer
	c.Wait(operationTimeout, "the keys of exactly the live tenants", func() (bool, string) {
		var live []string
		for _, cl := range clients {
			last = cl.must(tenantOp{Name: strconv.Itoa(cl.id)})
			live = append(live, fmt.Sprintf("tenant/%d/", cl.id))
		}
		slices.Sort(live)
		return slices.Equal(last.Names, live), fmt.Sprint(last.Names, live)
	})
	counts := make(map[outcome]int)
	for _, op := range c.history {
		if op.Input.Count {
			counts[op.Outcome]++
		}
		for _, later := range c.history {
			if later.Answer.Revision > op.Answer.Revision && later.Answer.Token < op.Answer.Token {
				t.Fatalf("an outdated token passed the fence: %+v, then %+v", op, later)
			}
		}
	}
	if last.Counted == 0 || last.Counted < counts[succeeded] || last.Counted > counts[succeeded]+counts[unknown] {
		t.Errorf("counted %d in %d successful and %d unknown transactions", last.Counted, counts[succeeded], counts[unknown])
	}
}
