package health

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

func (f *Facts) replicaConditions() (found []Condition) {
	for _, g := range f.Groups {
		c := Condition{Severity: condition.Critical, Structure: g.Group.Structure}
		switch {
		case g.Deleted, g.DiskFull, g.Failed && errors.Is(g.LastError, wal.ErrFailed):
			continue // about to be removed, or covered by the node's storage condition
		case g.Failed:
			c.Kind, c.Cause = condition.ReplicaStopped, cmp.Or(g.LastError, api.ErrGroupFailed)
			c.Remedy = "restart the node; otherwise the group replaces the replica after ReplaceAfter if it has a spare node"
		case g.Role == api.RoleAwaitingSnapshot:
			c.Kind, c.Cause = condition.AwaitingSnapshot, withLast(fmt.Errorf("%w: its snapshot is unusable", fault.ErrNoReplica), g.LastError)
			c.Remedy = "start a node that holds another replica; if there is none, restore this node from a backup"
		case g.QuorumLost:
			c.Kind, c.Cause = condition.NoQuorum, withLast(fmt.Errorf("%w: %s", fault.ErrNoQuorum, cmp.Or(f.Leaderless[c.Structure], "no leader is known")), g.LastError)
			c.Remedy = "start or reconnect a majority of the voters; if their disks are lost, see copycat recover -h"
			if slices.ContainsFunc(f.Nodes, func(o gossip.Node) bool { return isOutdatedVoter(o, g) }) {
				c.Remedy = "upgrade the voters that were rolled back: their release is too old for the structure's feature level; copycat upgrade shows each node's level"
			} else if blocked := f.blockedFromVoters(g); blocked != nil {
				c.Remedy = connectRemedy(blocked)
			} else if f.dependsOnOtherSite(g) {
				c.Remedy = condition.PromoteRemedy
			}
		case errors.Is(g.SnapshotError, api.ErrSnapshotLost):
			c.Kind, c.Cause = condition.SnapshotLost, fmt.Errorf("%w: %w", datadir.ErrUnusable, g.SnapshotError)
			c.Remedy = "keep the subscribers running, so that one produces a new snapshot; or put the file back, or start a node with another replica"
		case g.SnapshotError != nil:
			c.Kind, c.Severity, c.Cause = condition.SnapshotNotFetched, condition.Warning, g.SnapshotError
			c.Remedy = "check this node's free disk space and its connections to the other replicas; upgrade it if the format is newer"
		case g.Uncompacted != nil:
			c.Kind, c.Severity, c.Cause = condition.LogNotCompacted, condition.Warning, g.Uncompacted
			c.Remedy = "run a subscriber that has the whole state, and keep it reading; if the state can really be empty, " +
				"wrap the provider in copycat.AllowEmpty, or give the state machine a StateSize method"
		default:
			continue
		}
		if c.Severity == condition.Critical && isTooNew(g) {
			c.Remedy = upgradeAgainRemedy
		}
		found = append(found, c)
	}
	return found
}

// blockedFromVoters returns why connections to a group's voters fail, if a majority of them is running.
func (f *Facts) blockedFromVoters(g *api.GroupStatus) (blocked error) {
	running := 0
	for _, node := range g.Voters {
		if r, probed := f.Probes[node]; node == f.Self || probed && !r.silent() {
			running, blocked = running+1, errors.Join(blocked, r.Err)
		}
	}
	if !majority.Is(running, len(g.Voters)) {
		return nil
	}
	return blocked
}

func (f *Facts) subscriptionConditions() (found []Condition) {
	o := f.Obstacles
	o.NoReplica, o.Provider = maps.Clone(o.NoReplica), maps.Clone(o.Provider)
	add := func(causes map[id.Structure]error, kind condition.Kind, severity condition.Severity, remedy string) {
		for s, cause := range causes {
			found = append(found, Condition{Kind: kind, Severity: severity, Structure: s, Cause: cause, Remedy: remedy})
		}
	}
	for s, last := range o.NoReplica {
		o.NoReplica[s] = withLast(fmt.Errorf("%w: a subscription waits for one, and %s one", fault.ErrNoReplica, english.Plural(f.Holders[s], "live node holds", "live nodes hold")), last)
	}
	noReplicaRemedy := "start or reconnect the structure's voters, and if their disks are lost, see copycat recover -h and copycat forget -h"
	if f.isPrimaryDown() {
		noReplicaRemedy = condition.PromoteRemedy
	}
	add(o.NoReplica, condition.NoReplica, condition.Critical, noReplicaRemedy)
	for i, c := range found {
		if errors.Is(c.Cause, raftgroup.ErrNewerFormat) {
			found[i].Remedy = upgradeAgainRemedy
		} else if o.Downloading[c.Structure] {
			found[i].Severity, found[i].Remedy = condition.Warning, "wait: the snapshot is being fetched"
		}
	}
	add(o.NoSession, condition.NoSession, condition.Critical, "close other subscriptions to the structure")
	add(o.Failed, condition.StateMachineFailed, condition.Critical, "fix the state machine, and subscribe again or restart the program")
	maps.DeleteFunc(o.Provider, func(s id.Structure, _ error) bool { return o.NoBase[s] != nil || o.NoState[s] != nil })
	add(o.NoState, condition.ProviderFailed, condition.Critical, "stop the rollout, and run a version of the program whose Restore can load the state")
	add(o.NoBase, condition.ProviderFailed, condition.Critical, "fix the provider or Capture: it is called for the initial state, which may be empty")
	add(o.Provider, condition.ProviderFailed, condition.Warning, "fix the provider, Capture or Restore; without snapshots the log grows")
	add(o.Incomplete, condition.CopyIncomplete, condition.Warning, fault.IncompleteRemedy)
	add(o.Slow, condition.SlowConsumer, condition.Warning, "find where the consumer or state machine blocks; a goroutine dump shows it")
	add(o.UnreadErrors, condition.UnreadErrors, condition.Warning, "read the subscription's error channel, and correct the errors")
	add(o.Reloading, condition.SnapshotLoop, condition.Critical, "make the subscriber load and apply faster, or lower the write rate")
	return found
}

func (f *Facts) divergenceConditions() (found []Condition) {
	for _, g := range f.Groups {
		if g.Divergence == nil || g.Deleted {
			continue
		}
		c := Condition{
			Kind: condition.Diverged, Severity: condition.Warning, Structure: g.Group.Structure, Cause: g.Divergence,
			Remedy: "fix the state machine, then subscribe again with empty state on each outvoted or tied node; keep the agreeing nodes running",
		}
		if g.Divergence.Replayed {
			c.Remedy = "if only the digest has changed on purpose, run copycat snapshot; otherwise stop this program, and run the earlier version with empty state"
		}
		if g.Divergence.SnapshotDisputed {
			c.Remedy = "a restart may load the wrong state: stop the nodes whose copies are wrong, run copycat snapshot, and start them when this has cleared"
		}
		if slices.Contains(slices.Concat(g.Divergence.Outvoted, g.Divergence.Tied), f.Self.String()) {
			c.Severity = condition.Critical
		}
		found = append(found, c)
	}
	return found
}
