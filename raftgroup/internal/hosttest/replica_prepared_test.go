package hosttest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// TestStartedAsItIsDiscarded: a prepared replica is being started when it is
// removed, as of a birth whose group was rebuilt since: that the start is durable
// is heard in the replica's last step, or later. Nothing is left of it.
func TestStartedAsItIsDiscarded(t *testing.T) {
	t.Parallel()
	for _, later := range []bool{false, true} {
		t.Run(fmt.Sprintf("later %t", later), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 1, 1)
				n, faulty := c.Nodes[0], &faultyLog{}
				c.Tune = func(cfg *raftgroup.Config) {
					faulty.Log = n.Log
					cfg.Log = faulty
				}
				c.StartAll()
				s := rig.Structure(9)
				birth := c.Genesis(s, 1, api.Options{Voters: 1})
				if err := n.Host.Prepare(birth); err != nil {
					t.Fatal(err)
				}
				faulty.silence(func(u wal.Update) bool { return u.Meta != nil })
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				started := make(chan error, 1)
				go func() { started <- n.Host.StartPrepared(ctx, birth.Token, id.Incarnation{Birth: 2}) }()
				c.Wait(time.Minute, "the start to be durable", func() bool { return faulty.unanswered() == 1 })
				last, want := faulty.speak, api.ErrUnknownGroup
				if later {
					last, want = func() { time.AfterFunc(time.Second, faulty.speak) }, api.ErrClosed
				}
				if err := discardAfter(n.Host, birth.Token, last); err != nil {
					t.Fatal(err)
				}
				if err := <-started; !errors.Is(err, want) {
					t.Errorf("started: %v", err)
				}
				if _, here := n.Host.Group(s); here || len(n.Host.Groups()) > 0 || len(n.Log.Groups()) > 0 {
					t.Errorf("%+v are here, and %d logs", n.Host.Groups(), len(n.Log.Groups()))
				}
				if vacate(t, n, time.Millisecond) != nil {
					t.Error("the node cannot leave")
				}
			})
		})
	}
}

// TestDiscardedTwice: two find at the same moment that a prepared replica is to go.
func TestDiscardedTwice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		c.StartAll()
		n := c.Nodes[0]
		birth := c.Genesis(rig.Structure(9), 1, api.Options{Voters: 1})
		if err := n.Host.Prepare(birth); err != nil {
			t.Fatal(err)
		}
		other := make(chan error, 1)
		err := discardAfter(n.Host, birth.Token, func() {
			go func() { other <- n.Host.DiscardPrepared(context.Background(), birth.Token) }()
			time.Sleep(time.Millisecond) // virtual: until it waits for the step
		})
		if err := errors.Join(err, <-other); err != nil {
			t.Error(err)
		}
		if len(n.Log.Groups()) > 0 || vacate(t, n, time.Millisecond) != nil {
			t.Errorf("%d logs are here", len(n.Log.Groups()))
		}
	})
}

// TestPanicIsAnswered: whoever waits for a replica's step hears that it panicked, and not
// only when the node is shut down.
func TestPanicIsAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		c.StartAll()
		n := c.Nodes[0]
		birth := c.Genesis(rig.Structure(9), 1, api.Options{Voters: 1})
		if err := n.Host.Prepare(birth); err != nil {
			t.Fatal(err)
		}
		if err := discardAfter(n.Host, birth.Token, func() { panic("on purpose") }); !errors.Is(err, api.ErrGroupFailed) {
			t.Errorf("the step panicked: %v", err)
		}
	})
}
