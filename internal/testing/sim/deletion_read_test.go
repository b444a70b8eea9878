//go:build system

package sim

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestReadAfterDeletionFails has a leader with a slow disk answer a ReadIndex request with the index of a
// deletion that it has not applied. Another subscriber has already seen that deletion.
func TestReadAfterDeletionFails(t *testing.T) {
	runLeases(t, *firstSeed, time.Minute, func(w *leaseWorld) {
		i := slices.IndexFunc(w.nodes, func(n *node) bool { st, _ := n.host.GroupStatus(w.structure); return st.IsLeader })
		leader, follower := w.nodes[i], w.nodes[(i+1)%3]
		reader, err := follower.host.SubscribeManually(api.SubscriptionConfig{Structure: w.structure, Machine: &timed.Machine{}})
		if w.must(err); err != nil {
			return
		}
		w.pass(time.Second)
		reader.Poll()

		leader.diskDelay = time.Hour
		witness := w.clients[follower]
		tasks{leader}.Go(func() { _, _ = leader.host.EndGroup(context.Background(), w.structure, 2) })
		w.await(time.Second, "the deletion", func() bool { return witness.ended })
		tasks{follower}.Go(func() { err = reader.Subscription().ReadBarrier(context.Background()) })
		w.pass(tick)
		reader.Poll()
		if w.pass(tick); !errors.Is(err, api.ErrDeleted) {
			w.broken("the read returned %v", err)
		}
	})
}
