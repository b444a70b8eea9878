package hosttest_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// A full disk ends a lease only if its owner wants to write.
func TestLeaseOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const ttl = 3 * time.Second
		c, s := reclaiming(t, 3, 3)
		n, p := c.Nodes[0], new(pile)
		var err error
		if p.sub, err = n.Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: p, SessionTTL: ttl}); err != nil {
			t.Fatal(err)
		}
		session, err := p.sub.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		expect := func(want bool) {
			t.Helper()
			live, err := c.Nodes[1].Host.SessionNodes(t.Context(), s)
			isLive := live[uint64(session.ID())] == n.ID
			if err != nil || isLive != want || (session.Err() == nil) != want {
				t.Fatalf("the live sessions are %v (%v), and the owner's has the error %v", live, err, session.Err())
			}
		}
		time.Sleep(3 * ttl)
		n.FS.SetCapacity(n.FS.Used())
		time.Sleep(5 * ttl)
		if p.sub.DiskFull() == nil {
			t.Fatal("the node has not noticed its full disk")
		}
		expect(true)

		if err := p.propose(t.Context(), []byte("change")); !errors.Is(err, wal.ErrDiskFull) {
			t.Fatalf("a proposal returns %v", err)
		}
		expect(false)
	})
}
