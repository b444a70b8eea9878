package whole

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

const (
	keyTTL = 6 * second
	// logTimeError allows for log time, which lags or leads by about a round trip.
	logTimeError = 300 * ms
	// jumpDelay is how late log time may follow a step of all clocks, which ends every TTL by design.
	jumpDelay = 2 * second
)

// expiry checks that keys stay as long as their owners may rely on them, and go afterwards.
type expiry struct {
	relied    table[string, func() bool] // guarded by the ledger
	reporting atomic.Bool
}

func expiryWorkload(*world) (program, audit func(*client)) {
	x := new(expiry)
	write := func(c *client, m *intMap) { virtual.Pick(c.r, x.putTTL, x.putInSession, x.keepLease)(c, m) }
	program = func(c *client) {
		use(c, openMap(c, "expiry"), write, x.beat, x.report, mirrorMap("expiry", func(c *client, e kv.Event[int64]) {
			c.record(func() {
				if relied := x.relied[e.Key]; e.New == nil && relied != nil && relied() {
					c.violated("early expiry of a "+strings.Split(e.Key, "/")[0]+" key", "%s", e.Key)
				}
			})
		}))
	}
	return program, func(c *client) {
		inspect(c, openMap(c, "expiry"), func(m *intMap) {
			for began := time.Now(); ; time.Sleep(second) {
				if view, ok := must(c, "view", viewOf(m)); !ok || view.Len() == 0 {
					return
				} else if time.Since(began) > time.Minute {
					c.violated("no expiry", "%v", contentOf(view))
					return
				}
			}
		})
	}
}

func (x *expiry) put(c *client, m *intMap, kind string, option kv.PutOption, relied func() bool) bool {
	key := fmt.Sprint(kind, "/", c.unique())
	since := time.Now().Add(-jumpDelay)
	c.record(func() {
		x.relied.set(key, func() bool { return !c.p.Crashed() && !c.c.HasJumpedSince(since) && relied() })
	})
	_, err := call(c, "put "+key, func(ctx context.Context) (kv.Result[int64], error) { return m.Put(ctx, key, 1, option) }, kv.ErrLeaseNotFound)
	if err == nil {
		c.progress()
	}
	return err == nil
}

// forTTL returns a function that is true for keyTTL from now.
func forTTL() func() bool {
	end := time.Now().Add(keyTTL - logTimeError)
	return func() bool { return time.Now().Before(end) }
}

func (x *expiry) putTTL(c *client, m *intMap) { x.put(c, m, "ttl", kv.WithTTL(keyTTL), forTTL()) }

func (x *expiry) putInSession(c *client, m *intMap) {
	if session, err := call(c, "session", m.Session); err == nil {
		x.put(c, m, "session", kv.WithSession(), func() bool { return !over(session) })
	}
}

func (x *expiry) keepLease(c *client, m *intMap) {
	granted := forTTL()
	l, err := call(c, "grant", func(ctx context.Context) (*kv.Lease, error) { return m.Grant(ctx, keyTTL) })
	var renewing atomic.Bool
	if err != nil || !x.put(c, m, "lease", kv.WithLease(l.ID()), func() bool { return granted() || renewing.Load() }) || !granted() {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, virtual.Between(c.r, second, 15*second))
	defer cancel()
	// KeepAlive vouches for the lease once it has had the time to renew it.
	vouched := time.AfterFunc(keyTTL, func() { renewing.Store(ctx.Err() == nil) })
	err = l.KeepAlive(ctx)
	if vouched.Stop(); ctx.Err() == nil {
		c.ended("keep-alive", err)
	}
	cancel()
	renewing.Store(false)
}

// beat refreshes a key for a while. Without faults nothing may hold it up until the key expires.
func (x *expiry) beat(c *client, m *intMap) {
	key := fmt.Sprint("heartbeat/", c.unique())
	var beating atomic.Bool
	defer beating.Store(false)
	c.record(func() { x.relied.set(key, beating.Load) })
	for range 15 {
		if _, err := wait(c, "put "+key, func(ctx context.Context) (kv.Result[int64], error) { return m.Put(ctx, key, 1, kv.WithTTL(keyTTL)) }); err != nil {
			return
		}
		c.progress()
		beating.Store(c.mode == maintenance)
		virtual.Sleep(c.ctx, second)
	}
}

// report is a transaction that is too slow for the heartbeats that it reads, and so comes to reserve them.
func (x *expiry) report(c *client, m *intMap) {
	if c.progress(); !x.reporting.CompareAndSwap(false, true) {
		return
	}
	defer x.reporting.Store(false)
	attempts := 0
	err := m.Txn(c.ctx, func(tx *kv.Txn[int64]) error {
		for range tx.Range(kv.Prefix("heartbeat/")) {
		}
		work := second
		if attempts++; attempts > 6 || c.calm.Load() {
			return nil
		} else if attempts > 4 {
			work = keyTTL
		}
		virtual.Sleep(c.ctx, work)
		return tx.Delete("report")
	})
	if err != nil {
		c.ended("report", err)
	}
}
