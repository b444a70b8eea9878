package raftgroup

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// readable is a log store of which only a committed log is read.
type readable struct {
	LogStore
	log []*raftpb.Entry
}

func (r readable) Entries(_, lo, hi, _ uint64) ([]*raftpb.Entry, error) {
	return slices.Clone(r.log[lo-1 : min(hi-1, lo+9)]), nil // the cursor clears what it has read
}

// TestDeliveryKeepsTheOrder applies a log bit by bit, sometimes while delivery rests
// and sometimes while it works, beside a consumer that reads or does not: the consumer
// gets each commit of the log once and in order.
func TestDeliveryKeepsTheOrder(t *testing.T) {
	t.Parallel()
	seeds(t, 30, func(t *testing.T, rng *rand.Rand) {
		log := makeLog(t, rng, 400)
		var want []string
		for c := (&grouplog.Cursor{State: newTestState()}); c.State.Index < uint64(len(log)); {
			d, _, err := c.Next(&groupStorage{log: readable{log: log}}, uint64(len(log)))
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
			s := newSubscription(&Host{}, SubscriptionConfig{}.withDefaults())
			if rng.IntN(2) == 0 {
				s.commitCh = make(chan []byte, 2)
				s.commitBytes = newChannelBytes(s.commitCh)
			}
			g := &Group{store: &groupStorage{log: readable{log: log}}, subs: []*Subscription{s}}
			g.status.Store(&GroupStatus{})
			s.group.Store(g)
			s.started = true
			driven := make(chan struct{})
			go func() {
				defer close(driven)
				s.drive(&deliverer{sub: s, group: g, cursor: grouplog.Cursor{State: newTestState()}})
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
				g.tellSubscriptions()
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
