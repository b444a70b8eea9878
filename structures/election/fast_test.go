package election_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
)

func open(t *testing.T, cc copycat.CopyCat, name string, opts ...election.Option) *election.Election[string] {
	t.Helper()
	return rig.Must(election.Open[string](t.Context(), cc, name, opts...))(t)
}

func TestOnlyAFastLeaderIsReplacedEarly(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) {
		ctx, fastFailover := t.Context(), election.WithFastFailover()
		fast := rig.Must(open(t, c.Node(0), "fast", fastFailover).Campaign(ctx, "a"))(t)
		patient := rig.Must(open(t, c.Node(0), "patient", election.WithTTL(time.Minute), fastFailover).Campaign(ctx, "a"))(t)
		leased := rig.Must(open(t, c.Node(0), "leased", election.WithTTL(4*time.Second)).Campaign(ctx, "a"))(t)
		afterFast, afterLeased := open(t, c.Node(1), "fast"), open(t, c.Node(1), "leased", fastFailover)

		c.Isolate(0)
		began := time.Now()
		next := rig.Must(afterFast.Campaign(ctx, "b"))(t)
		if took := time.Since(began); took > 3*time.Second || next.Term() <= fast.Term() {
			t.Errorf("term %d follows term %d after %v", next.Term(), fast.Term(), took)
		}
		rig.Must(afterLeased.Campaign(ctx, "b"))(t)
		if leased.Err() == nil {
			t.Error("the next term has begun during a lease")
		}
		time.Sleep(time.Until(began.Add(6 * time.Second)))
		if fast.Err() == nil || patient.Err() != nil {
			t.Errorf("the term with the default TTL has the error %v, and the one with a minute %v", fast.Err(), patient.Err())
		}
	})
}

// The voters monitor each node once, however many elections it takes part in.
func TestFastFailoverAddsNoTrafficForEachElection(t *testing.T) {
	long.Only(t)
	t.Parallel()
	idleBytes := func(elections int, opts ...election.Option) (sent int64) {
		virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) {
			for i := range elections {
				rig.Must(open(t, c.Node(0), fmt.Sprint(i), append(opts, election.WithTTL(5*time.Second))...).Campaign(t.Context(), "a"))(t)
			}
			time.Sleep(30 * time.Second)
			before := c.Net.Sent()
			time.Sleep(30 * time.Second)
			sent = c.Net.Sent() - before
		})
		return sent
	}
	added := func(elections int) int64 {
		return idleBytes(elections, election.WithFastFailover()) - idleBytes(elections)
	}
	one, many := added(1), added(20)
	if t.Logf("bytes added in 30 s: %d for one election, %d for 20", one, many); many > 2*one {
		t.Error("the added traffic grows with the elections")
	}
}
