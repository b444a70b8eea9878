//go:build system

package integration

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
)

// ticket is a change of ticketOffices, and its state is the last one that counted.
type ticket struct {
	Term   uint64
	Number int // 0 in a change that only begins the term
}

// ticketOffices refuses the tickets of earlier terms. It fails the test if two leaders' tickets count side by side.
func ticketOffices(t *testing.T) copycat.TypedMachine[ticket, ticket, bool] {
	return copycat.TypedMachine[ticket, ticket, bool]{Apply: func(last *ticket, next ticket, _ copycat.Commit) bool {
		switch {
		case next.Term < last.Term:
			return false
		case next.Number == 0 && next.Term > last.Term:
			last.Term = next.Term
		case next == ticket{last.Term, last.Number + 1}:
			*last = next
		default:
			t.Errorf("ticket %+v follows %+v", next, *last)
		}
		return true
	}}
}

// issueTickets reads the last number once, and counts on until a ticket is refused or the term ends.
func issueTickets(ctx context.Context, office *copycat.Typed[ticket, ticket, bool], term uint64) {
	counted, _ := office.Propose(ctx, ticket{Term: term})
	next, err := viewOf(ctx, office)
	for counted && err == nil && virtual.Sleep(ctx, 100*time.Millisecond) {
		next = ticket{term, next.Number + 1}
		counted, err = office.Propose(ctx, next)
	}
}

// Node 0 leads the Raft groups, and loses its link to node 1. The relay may come too late for a session that expires early.
func TestEarlyExpiryDuringACutLink(t *testing.T) {
	t.Parallel()
	for first := range 2 {
		t.Run(fmt.Sprint("leader on node ", first), func(t *testing.T) {
			underEachLoad(t, func(t *testing.T, c *virtual.Cluster) { cutLinkUnderALeader(t, c, first) })
		})
	}
}

func cutLinkUnderALeader(t *testing.T, c *virtual.Cluster, first int) {
	ctx, cancel := context.WithCancel(t.Context())
	var candidates sync.WaitGroup
	defer candidates.Wait()
	defer cancel()
	id, atNode0 := copycat.NamedID("tickets"), copycat.WithPreferredDataCenter("dc1")
	modelrig.Is(t, c.Node(0).CreateDataStructure(ctx, id, atNode0), nil)
	var office *copycat.Typed[ticket, ticket, bool]
	var leases []*copycat.Session
	for _, node := range []int{first, 1 - first, 2} {
		// One structure has both kinds of session on each node.
		modelrig.Must(ticketOffices(t).Subscribe(ctx, c.Node(node), id, copycat.WithEarlyExpiry()))(t)
		leased := modelrig.Must(ticketOffices(t).Subscribe(ctx, c.Node(node), id, copycat.WithSessionTTL(10*time.Second)))(t)
		office, leases = leased, append(leases, modelrig.Must(leased.Session(ctx))(t))
		e := modelrig.Must(election.Open[int](ctx, c.Node(node), "issuer", election.WithFastFailover(), election.WithPlacement(atNode0)))(t)
		candidates.Go(func() {
			for ctx.Err() == nil {
				if l, err := e.Campaign(ctx, node); err == nil {
					issueTickets(ctx, leased, l.Term()) // as a leader would that never learns of its term's end
					_ = l.Resign(ctx)                   // the term is lost
				}
			}
		})
		time.Sleep(3 * time.Second)
	}
	expectOneSteadyLeader := func() {
		t.Helper()
		time.Sleep(12 * time.Second)
		before := modelrig.Must(viewOf(ctx, office))(t)
		time.Sleep(5 * time.Second)
		if after := modelrig.Must(viewOf(ctx, office))(t); after.Term != before.Term || after.Number < before.Number+10 {
			t.Fatalf("five seconds lead from ticket %+v to %+v", before, after)
		}
		for _, lease := range leases {
			modelrig.Is(t, lease.Err(), nil)
		}
	}
	heal := c.Cut(0, 1)
	expectOneSteadyLeader()
	if !hasKind(copycat.ConditionLinkDown)(c.Node(1).Status()) {
		t.Error("no relay bypasses the link")
	}
	heal()
	expectOneSteadyLeader()
}
