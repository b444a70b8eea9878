// Package health derives a node's conditions from observed facts. The rules are functions of [Facts]
// alone. A [Monitor] applies them, remembers how long each condition has lasted, and probes the peers.
package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/cluster/sites"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/creds/certs"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/text/reason"
	"github.com/copycat-replication/copycat/internal/text/usertext"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// Condition is a condition.Condition whose cause is still an error. copycat.Condition documents its fields.
type Condition struct {
	Kind          condition.Kind
	Severity      condition.Severity
	Structure     id.Structure
	StructureName string
	Peer          string
	Cause         error
	Remedy        string
	Since         time.Time
}

// Facts are what a node has observed of itself at one moment. The zero value of a field is healthy.
type Facts struct {
	Now            time.Time
	Self           id.Node
	Config         nodeconfig.Config
	ConfigWarnings []nodeconfig.Warning
	Certificates   certs.Own
	UserKeyAdvice  string                   // empty unless the node uses its user's key
	ReloadFault    error                    // of the key and certificate files
	NameOf         func(ulid string) string // of a structure or node; may be nil
	Skew           time.Duration            // of this node's clock, if it is excessive
	ClockStep      time.Duration            // forward, which log time does not follow yet
	ClockJumps     ClockJumps

	LogHealth error
	LogFaults wal.Faults
	LogLoss   error         // what the log was missing at the start
	LogWait   time.Duration // of a pending write
	Syncs     SyncTimes

	Nodes               []gossip.Node // all that gossip knows
	Peers               []gossip.Node // the others that are alive and not leaving
	Fork                *datadir.Fork
	AwaitsOtherSite     bool             // the node has restarted, and does not know whether the other site has been promoted
	PromotedPeer        id.Node          // it has told of a promotion that this node has yet to follow
	Expected            []gossip.Node    // Nodes with the lost ones, and without the removed ones
	Succeeded           []id.Node        // those of Expected in whose place another data directory runs
	Voters              []placement.Node // the live nodes that may vote
	Preference          peers.Preference
	Sites               sites.Risk
	Pair                sites.Pair
	Probes              map[id.Node]ProbeResult
	Rehearsals          map[id.Node]ProbeResult // of the credentials that this node does not send yet
	UndialedBy          id.Node                 // a peer that answers this node, while no node dials this one
	UnreachableHostname error                   // why the node only dials out although it has a Hostname
	ListenerFault       error                   // why the program's listener accepts nothing
	Relayed             []transport.Relayed
	Degraded            []transport.Degraded
	UDPFaults           []gossip.UDPFault
	GossipConflicts     []gossip.Conflict
	TransportConflicts  []transport.Conflict

	Archive archiving.Status

	NoCatalog  bool                        // gossip knows of no live node with a replica of it
	Unlisted   int                         // with NoCatalog, if no holder was ever known: the nodes whose lists of replicas have not arrived
	Duplicates map[id.Group]id.Incarnation // groups led here, with the catalog's other incarnation

	Groups          []*api.GroupStatus
	Leaderless      map[id.Structure]string       // why, for the groups that have lost their quorum
	Stores          map[id.Structure]id.Structure // by shard
	Conflicts       []api.Conflict
	Quarantined     []api.Quarantine
	Aside           []raftgroup.Aside
	Superseded      []id.Group            // except those that are known to hold no lost changes
	Joining         map[id.Structure]bool // a replica that is quarantined or aside is being replaced
	Obstacles       api.SubscriptionObstacles
	FailedDatabases map[id.Structure]error // of durable state machines
	FrozenReads     map[id.Structure]error // why the subscriptions ended that are still read
	StuckKeepers    map[id.Structure]error // why they cannot reopen
	Backlogs        map[id.Structure]error // of the event logs whose consumer is far behind
	Holders         map[id.Structure]int   // live ones, for Obstacles.NoReplica
}

// Conditions applies every rule. A rule neither blocks nor logs, and leaves Condition.Since zero. Kind,
// Structure and Peer together identify a condition. A kind that also occurs briefly in normal operation
// is listed in gracePeriods.
func (f *Facts) Conditions() []Condition {
	found := slices.Concat(
		f.storageConditions(),
		f.diskConditions(),
		f.configConditions(),
		f.tlsConditions(),
		f.expiryConditions(),
		f.reloadConditions(),
		f.rotationConditions(),
		f.plainConditions(),
		f.conflictConditions(),
		f.connectionConditions(),
		f.linkConditions(),
		f.voterConditions(),
		f.clockConditions(),
		f.catalogConditions(),
		f.duplicateStructureConditions(),
		f.placementConditions(),
		f.siteConditions(),
		f.standbyConditions(),
		f.thirdSiteConditions(),
		f.forkConditions(),
		f.pendingPromotionConditions(),
		f.storeConditions(),
		f.archiveConditions(),
		f.replicaConditions(),
		f.quarantineConditions(),
		f.subscriptionConditions(),
		f.databaseConditions(),
		f.frozenConditions(),
		f.keeperConditions(),
		f.backlogConditions(),
		f.readDelayConditions(),
		f.divergenceConditions(),
	)
	found = f.blameAddress(f.blameWait(found))
	found = blameCredentials(f.blameOtherCluster(append(found, f.rejectionConditions(found)...)))
	for i, c := range found {
		if f.NameOf != nil {
			found[i].StructureName, found[i].Cause = f.NameOf(c.Structure.String()), names.AnnotateError(c.Cause, f.NameOf)
		}
	}
	return found
}

// Wire converts conditions for the command and for other nodes.
func Wire(conditions []Condition) (out []condition.Condition) {
	for _, c := range conditions {
		one := condition.Condition{Kind: c.Kind, Severity: c.Severity, Peer: c.Peer, Since: c.Since}
		one.Cause, one.Remedy, one.RemedyCode = usertext.OneLine(c.Cause.Error()), usertext.OneLine(c.Remedy), remedyCodes[c.Remedy]
		if !c.Structure.IsZero() {
			one.Structure, one.StructureName = c.Structure.String(), c.StructureName
		}
		out = append(out, one)
	}
	return out
}

var remedyCodes = map[string]reason.Code{
	condition.PromoteRemedy:       reason.Promote,
	condition.MinorityWaitRemedy:  reason.Promote,
	condition.ResumeRemedy:        reason.Resume,
	condition.ArchiveQuorumRemedy: reason.ArchiveQuorum,
	condition.OtherClusterRemedy:  reason.OtherCluster,
}

func criticalIf(is bool) condition.Severity {
	if is {
		return condition.Critical
	}
	return condition.Warning
}

// withLast adds the most recent error, if there is one, to a cause.
func withLast(cause, last error) error {
	if last == nil {
		return cause
	}
	return fmt.Errorf("%w; last error: %w", cause, last)
}
