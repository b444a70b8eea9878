package copycattest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// countPayments follows the bank with channels, and keeps only the number of changes.
func countPayments(t *testing.T, c *copycattest.Simulation) *copycat.Channels {
	t.Helper()
	var seen int
	provider := func() ([]byte, error) { return fmt.Appendf(nil, `{"Balances":{"seen":%d}}`, seen), nil }
	ch := got(copycat.SubscribeToDataStructureWith(t.Context(), c.Node(0), copycat.NamedID("bank"), provider))(t)
	go func() {
		for change := range ch.Commits() {
			if change != nil {
				seen++
			} else {
				_, _ = ch.Snapshot() // the count starts wherever delivery does
			}
			ch.Applied()
		}
	}()
	return ch
}

func TestChannelsEraseNoTypedMachine(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		bank := deploy(t, c, v1)
		got(bank.Propose(t.Context(), paymentV1{"alice", 10}))(t)
		check(t, bank.Unsubscribe(t.Context()))
		check(t, countPayments(t, c).ReadBarrier(t.Context()))
		expectNamed(t, copycat.TakeSnapshot(within(t, time.Minute), c.Node(0), copycat.NamedID("bank")), copycat.ErrNoSnapshot, "another kind")
		rig.Equal(t, stateOf(t, deploy(t, c, v1)).Balances["alice"], 10)
	})
}

func TestTypedMachineTakesNoOtherSnapshotForAnImport(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		check(t, countPayments(t, c).Propose(t.Context(), []byte("{}")))
		check(t, copycat.TakeSnapshot(within(t, time.Minute), c.Node(0), copycat.NamedID("bank")))
		expectUnloadable(t, c, deploy(t, c, v1).Subscription, "not written by a TypedMachine")
	})
}
