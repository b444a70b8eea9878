//go:build system

package integration

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// TestSubscribeWithStateMachines: three nodes on real sockets and disks count together.
// No sum is handed out twice, and behind a barrier each node has what all have counted.
func TestSubscribeWithStateMachines(t *testing.T) {
	t.Parallel()
	first := start(t, testConfig(t, "dc1"))
	peer := first.Status().GossipAddress
	nodes := []copycat.CopyCat{first, start(t, testConfig(t, "dc2", peer)), start(t, testConfig(t, "dc3", peer))}
	id, err := nodes[0].NewDataStructureID()
	if err != nil {
		t.Fatal(err)
	}
	counters := make([]*nodetest.Counter, len(nodes))
	subs := make([]*copycat.Subscription, len(nodes))
	var subscribing sync.WaitGroup
	for i, n := range nodes {
		counters[i] = &nodetest.Counter{}
		subscribing.Go(func() {
			var err error
			if subs[i], err = n.Subscribe(id, counters[i]); err != nil {
				t.Error(err)
			}
		})
	}
	subscribing.Wait()
	if t.Failed() {
		t.FailNow()
	}
	const workers, each = 4, 25
	var mu sync.Mutex
	seen := make(map[uint64]string)
	var counting sync.WaitGroup
	for i, sub := range subs {
		for w := range workers {
			counting.Go(func() {
				for range each {
					sum, err := sub.Propose(t.Context(), binary.AppendUvarint(nil, 1))
					if errors.Is(err, copycat.ErrNoResult) {
						continue
					}
					if err != nil {
						t.Error(err)
						return
					}
					who := fmt.Sprintf("worker %d of node %d", w, i)
					mu.Lock()
					if other := seen[sum.(uint64)]; other != "" {
						t.Errorf("%s and %s both came to %d", who, other, sum)
					}
					seen[sum.(uint64)] = who
					mu.Unlock()
				}
			})
		}
	}
	counting.Wait()
	for i, sub := range subs {
		if err := sub.ReadBarrier(t.Context()); err != nil {
			t.Error(err)
		}
		if got, want := counters[i].Value(), uint64(len(nodes)*workers*each); got != want {
			t.Errorf("node %d has counted to %d, want %d", i, got, want)
		}
		if err := sub.Unsubscribe(t.Context()); err != nil {
			t.Error(err)
		}
		if _, err := sub.Propose(t.Context(), []byte("late")); !errors.Is(err, copycat.ErrNeverCommitted) {
			t.Errorf("after the end: %v", err)
		}
	}
}

func TestSubscribeRefusesNoStateMachine(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cc := start(t, testConfig(t, "dc1"))
		id, err := cc.NewDataStructureID()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := cc.Subscribe(id, nil); !errors.Is(err, copycat.ErrNoProvider) {
			t.Errorf("got %v, want ErrNoProvider", err)
		}
		if _, err := cc.Subscribe(nil, &nodetest.Counter{}); !errors.Is(err, copycat.ErrMalformedID) {
			t.Errorf("got %v, want ErrMalformedID", err)
		}
	})
}

// TestCauseOfAContext: under an errgroup it is the error of another call, which must not pass for this one's. Who is
// told "never committed" proposes again.
func TestCauseOfAContext(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cc := start(t, testConfig(t, "dc1"))
		structure, _ := cc.NewDataStructureID()
		sibling, fail := context.WithCancelCause(t.Context())
		m := &nodetest.Failing{Fail: func() { fail(errors.Join(copycat.ErrProposalExpired, copycat.ErrExists)) }, GoesOn: make(chan struct{})}
		defer close(m.GoesOn)
		sub, err := cc.Subscribe(structure, m)
		if err != nil {
			t.Fatal(err)
		}
		_, underWay := sub.Propose(sibling, []byte("x"))
		other, _ := cc.NewDataStructureID()
		for call, err := range map[string]error{
			"Propose": underWay, "Send": sub.Send(sibling, []byte("y")), "ReadBarrier": sub.ReadBarrier(sibling), "Unsubscribe": sub.Unsubscribe(sibling),
			"Create": cc.CreateDataStructure(sibling, other), "Alter": cc.AlterDataStructure(sibling, structure, copycat.WithVoters(1)),
		} {
			if err != nil && (errors.Is(err, copycat.ErrExists) || !errors.Is(err, context.Canceled)) {
				t.Errorf("%s: %v", call, err)
			}
		}
		if !errors.Is(underWay, copycat.ErrOutcomeUnknown) {
			t.Errorf("Propose: %v", underWay)
		}
	})
}
