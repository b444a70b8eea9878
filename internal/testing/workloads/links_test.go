//go:build system

package workloads

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
	"github.com/copycat-replication/copycat/internal/testing/procrig"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// holdTTL is that of the lock which each node holds throughout.
const holdTTL = 8 * time.Second

// linkUser is a program that uses every kind of traffic between nodes.
type linkUser struct {
	values *kv.Map[string]
	store  *sharded.Store[string]
	hold   *lock.Hold
}

type linkReport struct {
	Error   string
	Relayed []string // peers of link_down conditions
	Self    string
}

// linkService uses everything once, under a name that is unique in the cluster.
func linkService() procrig.Service {
	var u linkUser
	return procrig.NewService("links", func(cc copycat.CopyCat, name string) (r linkReport) {
		ctx, cancel := context.WithTimeout(context.Background(), operationTimeout)
		defer cancel()
		if err := u.use(ctx, cc, name); err != nil {
			r.Error = err.Error()
		}
		status := cc.Status()
		for _, c := range status.Conditions {
			if c.Kind == copycat.ConditionLinkDown {
				r.Relayed = append(r.Relayed, c.Peer)
			}
		}
		r.Self = status.NodeID
		return r
	})
}

func (u *linkUser) open(ctx context.Context, cc copycat.CopyCat, name string) error {
	values, mapErr := kv.Open[string](ctx, cc, "map")
	store, storeErr := sharded.Open[string](ctx, cc, "store", sharded.WithShards(3))
	locks, err := lock.OpenSet(ctx, cc, "locks", lock.WithTTL(holdTTL))
	if err = errors.Join(mapErr, storeErr, err); err != nil {
		return err
	}
	u.values, u.store = values, store
	u.hold, err = locks.Lock(ctx, name)
	return err
}

func (u *linkUser) use(ctx context.Context, cc copycat.CopyCat, name string) error {
	if u.hold == nil {
		if err := u.open(ctx, cc, name); err != nil {
			return err
		}
	}
	_, putErr := u.values.Put(ctx, name, name)
	_, getErr := u.values.Get(ctx, name)
	errs := []error{putErr, getErr, cc.AlterDataStructure(ctx, copycat.NamedID("map"), copycat.WithVoters(3))}
	for i := range 6 {
		key := fmt.Sprint(i, name)
		_, putErr := u.store.Put(ctx, key, name)
		_, _, getErr := u.store.Get(ctx, key, copycat.Linearizable)
		errs = append(errs, putErr, getErr)
	}
	scratch := copycat.NamedID(name)
	return errors.Join(append(errs, cc.CreateDataStructure(ctx, scratch), cc.DeleteDataStructure(ctx, scratch), u.hold.Err())...)
}

// TestEveryLinkFailsInTurn cuts each link of three nodes, whose groups are quiesced, for longer than a
// session's TTL. No call may fail and no lock be lost, and both ends name the link until it is back.
func TestEveryLinkFailsInTurn(t *testing.T) {
	long.Only(t)
	t.Parallel()
	r := procrig.New(t, procrig.Options{})
	r.StartAll()
	calls := 0
	use := func(n *procrig.Node) linkReport {
		calls++
		report, err := procrig.Call[linkReport](n.Process(), "links", fmt.Sprint("name", calls))
		if err != nil || report.Error != "" {
			t.Fatalf("node %d: %v %s", n.Number, err, report.Error)
		}
		return report
	}
	for _, n := range r.Nodes {
		use(n)
	}
	for i, a := range r.Nodes {
		for _, n := range r.Nodes {
			n.WaitHealthy(operationTimeout)
		}
		<-time.After(3 * time.Second) // an idle time, in which groups quiesce
		b := r.Nodes[(i+1)%len(r.Nodes)]
		healed := r.Fault("the link from node %d to node %d is cut", a.Number, b.Number)
		r.Net.Cut(netproxy.Node(a.Number), netproxy.Node(b.Number))
		if i != 1 {
			r.Net.Cut(netproxy.Node(b.Number), netproxy.Node(a.Number))
		}
		cut := time.Now()
		use(a)
		use(b)
		t.Logf("nodes %d and %d had used everything %v after the cut", a.Number, b.Number, time.Since(cut))
		<-time.After(time.Until(cut.Add(holdTTL * 3 / 2))) // the fault's own time
		r.Wait(operationTimeout, "conditions that name the link", func() (bool, string) {
			x, y := use(a), use(b)
			return slices.Contains(x.Relayed, y.Self) && slices.Contains(y.Relayed, x.Self), fmt.Sprint(x, y)
		})
		r.Net.Heal()
		healed()
		r.Wait(2*time.Minute, "direct links", func() (bool, string) {
			x, y := use(a), use(b)
			return len(x.Relayed)+len(y.Relayed) == 0, fmt.Sprint(x, y)
		})
	}
}
