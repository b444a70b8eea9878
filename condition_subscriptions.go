package copycat

import (
	"fmt"
	"maps"

	"github.com/copycat-replication/copycat/id"
)

// Conditions of the subscriptions on this node.
const (
	// ConditionNoReplica: a subscription receives nothing, because this node has not got a replica
	// of its structure. The cause is ErrNoReplica.
	ConditionNoReplica ConditionKind = "no_replica"
	// ConditionNoSession: a structure refuses a subscription. The cause is ErrTooManySessions.
	ConditionNoSession ConditionKind = "no_session"
	// ConditionStateMachineFailed: a state machine panicked, which ended its subscription, and the
	// program has not subscribed to that structure again. The cause is ErrStateMachine.
	ConditionStateMachineFailed ConditionKind = "state_machine_failed"
	// ConditionProviderFailed: a snapshot provider, Capture or Restore fails, panics or hangs. It is critical
	// while the structure has no initial state, because nothing commits. The cause is the program's error.
	ConditionProviderFailed ConditionKind = "provider_failed"
	// ConditionSlowConsumer: a consumer or state machine is stalled. The cause is ErrSlowConsumer.
	ConditionSlowConsumer ConditionKind = "slow_consumer"
	// ConditionSnapshotLoop: a subscriber is on its third or later snapshot load without having caught up,
	// because the log outgrows what is retained for it. The cause is ErrSlowConsumer.
	ConditionSnapshotLoop ConditionKind = "snapshot_loop"
)

func (n *node) subscriptionConditions() (found []Condition) {
	o := n.host.Load().SubscriptionObstacles()
	add := func(causes map[id.Structure]error, kind ConditionKind, severity Severity, remedy string) {
		for s, cause := range causes {
			found = append(found, Condition{Kind: kind, Severity: severity, Structure: s, Cause: cause, Remedy: remedy})
		}
	}
	for s, last := range o.NoReplica {
		holders := len(directory{n.gossip.Load()}.Holders(s))
		o.NoReplica[s] = withLast(fmt.Errorf("%w: a subscription waits for one, and %d live nodes hold one", ErrNoReplica, holders), last)
	}
	add(o.NoReplica, ConditionNoReplica, SeverityCritical,
		"wait if a snapshot is being fetched; otherwise start or reconnect the structure's voters, and if their disks are lost, see copycat recover -h and copycat forget -h")
	add(o.NoSession, ConditionNoSession, SeverityCritical, "close other subscriptions to the structure")
	add(o.Failed, ConditionStateMachineFailed, SeverityCritical, "fix the state machine, and subscribe again or restart the program")
	maps.DeleteFunc(o.Provider, func(s id.Structure, _ error) bool { return o.NoBase[s] != nil })
	add(o.NoBase, ConditionProviderFailed, SeverityCritical, "fix the provider or Capture: it is called for the initial state, which may be empty")
	add(o.Provider, ConditionProviderFailed, SeverityWarning, "fix the provider, Capture or Restore; without snapshots the log grows")
	add(o.Slow, ConditionSlowConsumer, SeverityWarning, "find where the consumer or state machine blocks; a goroutine dump shows it")
	add(o.Reloading, ConditionSnapshotLoop, SeverityCritical, "make the subscriber load and apply faster, or lower the write rate")
	return found
}
