package subscription

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/raftgroup/internal/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// TestDeliveryKeepsTheOrder applies a log bit by bit, sometimes while delivery rests
// and sometimes while it works, beside a consumer that reads or does not: the consumer
// gets each commit of the log once and in order.
func TestDeliveryKeepsTheOrder(t *testing.T) {
	t.Parallel()
	fixture.Seeds(t, 30, func(t *testing.T, rng *rand.Rand) {
		log := fixture.MakeLog(t, rng, 400)
		var want []string
		for c := (&grouplog.Cursor{State: fixture.NewTestState()}); c.State.Index < uint64(len(log)); {
			d, _, err := c.Next(&logSource{log: log}, uint64(len(log)))
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range d.Payloads {
				want = append(want, fmt.Sprintf("%q", p))
			}
			if d.Kind == grouplog.DeliverBase {
				want = append(want, fmt.Sprintf("base %q", d.Base))
			}
		}
		synctest.Test(t, func(t *testing.T) {
			s := unattached(api.SubscriptionConfig{})
			if rng.IntN(2) == 0 {
				s.commitCh = make(chan []byte, 2)
				s.commitBytes = newChannelBytes(s.commitCh)
			}
			g := &logSource{log: log}
			Port{s}.SetGroup(g)
			driven := make(chan struct{})
			go func() {
				defer close(driven)
				s.drive(&deliverer{sub: s, group: g, cursor: grouplog.Cursor{State: fixture.NewTestState()}})
			}()
			var got []string
			read := func() bool {
				select {
				case p := <-s.commitCh:
					if p != nil {
						got = append(got, fmt.Sprintf("%q", p))
						return true
					}
					data, err := s.Consume()
					if err != nil {
						t.Fatal(err)
					}
					got = append(got, fmt.Sprintf("base %q", data))
					return true
				default:
					return false
				}
			}
			for at := uint64(1); at <= uint64(len(log)); {
				n := min(1+rng.Uint64N(3), uint64(len(log))+1-at)
				if rng.IntN(3) > 0 {
					synctest.Wait() // delivery rests, if the consumer lets it
				}
				g.applied.Store(at - 1 + n)
				s.Notify()
				at += n
				for rng.IntN(3) > 0 && read() {
				}
			}
			for synctest.Wait(); read(); synctest.Wait() {
			}
			close(s.stop)
			<-driven
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("delivered %d: %v\nwant %d: %v", len(got), got, len(want), want)
			}
		})
	})
}
