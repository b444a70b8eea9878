package hosttest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestGivenUpProposalIsTheCallers: the bytes in the error are the caller's to use again, while the
// change is still on its way.
func TestGivenUpProposalIsTheCallers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, ls := ledgers(t, api.Options{})
		at := (slices.Index(c.Nodes, settled(t, c, s, ls)) + 1) % len(c.Nodes) // a follower
		c.Net.SetLatency(20 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_, err := ls[at].sub.ProposeAndWait(ctx, []byte("meant"))
		var failed *api.ProposalError
		if !errors.As(err, &failed) || string(failed.Proposal) != "meant" {
			t.Fatal(err)
		}
		copy(failed.Proposal, "other")
		if _, err := ls[at].sub.ProposeAndWait(t.Context(), []byte("next")); err != nil {
			t.Fatal(err)
		}
		if got := ls[at].all(); !slices.Contains(got, "meant") {
			t.Errorf("applied: %q", got)
		}
	})
}

// TestReaderBehindADeletion: a subscription that has proposed nothing, and whose replica goes before
// it has been handed all, hears so: its channels close as they do after the last change. One that is
// amid the last entry gets all, and hears nothing.
func TestReaderBehindADeletion(t *testing.T) {
	t.Parallel()
	const room = 64 // in a commit channel
	for _, changes := range []int{behind, room + 1} {
		synctest.Test(t, func(t *testing.T) {
			c := rig.New(t, 1, 1)
			s, n := c.Born(rig.Structure(9), 1, api.Options{Voters: 1}), c.Nodes[0]
			writer, reader := subscribe(t, n, api.SubscriptionConfig{Structure: s}), newJournal(t)
			reader.gate = make(chan struct{})
			reader.subscribe(n, api.SubscriptionConfig{Structure: s})
			for i := range changes { // an entry for each
				writer.propose(fmt.Sprint(i), 1)
				c.Wait(time.Minute, "its commit", func() bool { return writer.count() > i })
			}
			key := id.Group{Structure: s, Incarnation: id.Incarnation{Birth: birth(t, n, s)}}
			if _, err := n.Host.EndGroup(t.Context(), s, key.Incarnation.Birth); err != nil {
				t.Fatal(err)
			}
			writer.ended(c, api.ErrDeleted)
			if err := n.Host.RemoveEnded(t.Context(), key); err != nil {
				t.Fatal(err)
			}
			close(reader.gate)
			reader.ended(c, api.ErrDeleted)
			if short := changes == behind; short != (reader.count() < changes) || short != reader.told(api.ErrUndelivered) {
				t.Errorf("%d of %d changes, errors %v", reader.count(), changes, reader.errors())
			}
		})
	}
}

// slowReads is a log each of whose reads takes a second, once it is slow.
type slowReads struct {
	api.LogStore
	slow *atomic.Bool
}

func (l slowReads) Entries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	if l.slow.Load() {
		time.Sleep(time.Second) // virtual
	}
	return l.LogStore.Entries(group, lo, hi, maxBytes)
}

// TestShutdownBesideAFastReader: a consumer that takes changes faster than they are read never has
// delivery wait, and a shutdown does not wait for all that it is behind.
func TestShutdownBesideAFastReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		var slow atomic.Bool
		c.Tune = func(cfg *raftgroup.Config) { cfg.Log = slowReads{cfg.Log, &slow} }
		s, n := c.Born(rig.Structure(9), 1, api.Options{Voters: 1}), c.Nodes[0]
		writer := subscribe(t, n, api.SubscriptionConfig{Structure: s})
		const changes = 20
		for i := range changes {
			writer.sub.Propose() <- fmt.Appendf(nil, "%600000d", i)
		}
		c.Wait(time.Minute, "all of it", func() bool { return writer.count() == changes })
		slow.Store(true)
		reader := subscribe(t, n, api.SubscriptionConfig{Structure: s})
		c.Wait(time.Minute, "the first one", func() bool { return reader.count() > 0 })
		n.Stop()
		if got := reader.count(); got > changes/2 {
			t.Errorf("it has waited for %d of %d changes", got, changes)
		}
	})
}

// surely is the catalog's answer, for GiveUp, that a structure is deleted.
func surely() bool { return true }

// TestLateWordOfADeletion: while the catalog's answer is on its way, the structure may be created
// anew. Who has subscribed since it was asked goes on waiting.
func TestLateWordOfADeletion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 1)
		c.StartAll()
		s, n := rig.Structure(9), c.Nodes[1]
		before := subscribe(t, n, api.SubscriptionConfig{Structure: s, Join: true})
		var since *journal
		n.Host.GiveUp(s, func() bool {
			since = subscribe(t, n, api.SubscriptionConfig{Structure: s, Join: true})
			return true
		})
		before.ended(c, api.ErrDeleted)
		c.Born(s, 1, api.Options{Voters: 1})
		since.propose("new", 1)
		c.Wait(time.Minute, "a change of the new life", func() bool { return since.count() == 1 })
	})
}
