package hosttest_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// TestLargeBaseIsNotProposedInARow: the first subscriber brings 4 MiB, which take five
// seconds to be written. Meanwhile no more copies of them queue up, for which all that
// is proposed afterwards would have to wait.
func TestLargeBaseIsNotProposedInARow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		var log *faultyLog
		c.Tune = func(cfg *raftgroup.Config) {
			log = &faultyLog{Log: cfg.Log.(*wal.Log)}
			cfg.Log = log
		}
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1})
		log.hold(func(u wal.Update) bool { return len(u.Entries) > 0 && len(u.Entries[0].Data) >= 4<<20 })
		j := newJournal(t, string(make([]byte, 4<<20)))
		j.subscribe(c.Nodes[0], api.SubscriptionConfig{Structure: s})
		time.Sleep(5 * time.Second)
		if n := log.waiting(); n != 1 {
			t.Errorf("%d copies are on their way", n)
		}
		log.release()
		j.propose("a", 1)
		c.Wait(time.Minute, "a change", func() bool { return j.count() == 2 })
	})
}

// TestUnsubscribeWhileTheProviderFails: there is no base, the replica is gone, and none will come.
func TestUnsubscribeWhileTheProviderFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		s, host := c.Born(rig.Structure(9), 1, api.Options{Voters: 1}), c.Nodes[0].Host
		sub, err := host.Subscribe(api.SubscriptionConfig{Structure: s, Passive: true, Provider: func() ([]byte, error) { return nil, errors.New("not yet") }})
		if err != nil {
			t.Fatal(err)
		}
		sub.Propose() <- []byte("x")
		time.Sleep(5 * time.Second) // the provider has failed several times
		if err := removeReplica(host, s); err != nil {
			t.Fatal(err)
		}
		close(sub.Propose())
		var said error
		for closed := time.Now(); time.Since(closed) < time.Minute; {
			err, open := <-sub.Errors()
			if !open {
				break
			}
			said = errors.Join(said, err)
		}
		if !errors.Is(said, api.ErrNeverCommitted) {
			t.Errorf("the proposal is not reported: %.200v", said)
		}
	})
}

// deafHost is a host that does not get the first large message.
type deafHost struct {
	rig.Handler
	lost atomic.Bool
}

func (h *deafHost) HandleMessage(from id.Node, m api.Message) {
	if len(m.Bytes()) < 1<<20 || !h.lost.CompareAndSwap(false, true) {
		h.Handler.HandleMessage(from, m)
	}
}

// TestLargeBaseLostWithItsConnection: the connection to the leader breaks while a large base is
// on its way. That goes again at once, as changes do.
func TestLargeBaseLostWithItsConnection(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 1)
		leader, other := c.Nodes[0], c.Nodes[1]
		deaf := &deafHost{}
		c.Wrap = func(n *rig.Node) rig.Handler {
			if n != leader {
				return n.Host
			}
			deaf.Handler = n.Host
			return deaf
		}
		s := c.Born(rig.Structure(9), 2, api.Options{})
		c.Wait(time.Minute, "the leader", func() bool { return other.Host.Groups()[0].LeaderNode == leader.ID })
		j := newJournal(t, string(make([]byte, 16<<20)))
		j.subscribe(other, api.SubscriptionConfig{Structure: s})
		j.propose("a", 1)
		c.Wait(time.Minute, "the base to be lost", deaf.lost.Load)
		other.Host.PeerDown(leader.ID)
		c.Wait(5*time.Second, "a change", func() bool { return j.count() == 2 })
	})
}
