package gossip

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/late"
)

func TestJoinKeepsTheCauseWhenItsLastDialTimesOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 2, Local)
		for n := range w.nodes {
			c := testConfig(n, wireAddress(1-n))
			c.Transport = w.wire.end(n)
			g, err := Start(c)
			if err != nil {
				t.Fatal(err)
			}
			w.nodes[n] = g
		}
		time.AfterFunc(time.Second, func() { w.wire.dropStreams(wireAddress(0)) })
		_, err := w.nodes[1].Join(late.Context(t, time.Second+agreeLimit+Local.timing().contact/2))
		if !errors.Is(err, ErrPeerLooking) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the peer's last answer", err)
		}
	})
}
