// Package condition declares the kinds of health conditions, which of them follow from others, and their
// encoding. Package health finds them, and the root package documents each kind.
package condition

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/text/reason"
)

// Condition is a lasting fault of a node, as the command and other nodes get it.
type Condition struct {
	Kind          Kind        `json:"kind"`
	Severity      Severity    `json:"severity"`
	Structure     string      `json:"structure,omitempty"` // absent: it is about the node
	StructureName string      `json:"structure_name,omitempty"`
	Peer          string      `json:"peer,omitempty"`
	Cause         string      `json:"cause"`
	Remedy        string      `json:"remedy"`
	RemedyCode    reason.Code `json:"remedy_code,omitempty"`
	Since         time.Time   `json:"since"`
}

// Advises reports whether the remedy is the one with a code.
func (c Condition) Advises(code reason.Code) bool { return c.RemedyCode == code }

// Severity says whether a condition makes the node unhealthy.
type Severity string

// Kind names a class of fault.
type Kind string

// The severities and the kinds are untyped, so that the root package can export them with its own types.
const (
	Warning  = "warning"
	Critical = "critical"

	StorageFailed          = "storage_failed"
	DiskFull               = "disk_full"
	LogStalled             = "log_stalled"
	DiskSlow               = "disk_slow"
	LogLost                = "log_lost"
	ColdStoreFailed        = "cold_store_failed"
	SuspectConfig          = "suspect_config"
	DataCenterSpelling     = "data_center_spelling"
	CertificateInvalid     = "certificate_invalid"
	CertificateUnsuitable  = "certificate_unsuitable"
	CertificateExpiring    = "certificate_expiring"
	CredentialsRejected    = "credentials_rejected"
	RotationBlocked        = "rotation_blocked"
	Unauthenticated        = "unauthenticated"
	PlainTraffic           = "plain_traffic"
	CredentialsNotReloaded = "credentials_not_reloaded"
	DuplicateNode          = "duplicate_node"
	WrongCluster           = "wrong_cluster"
	WrongNode              = "wrong_node"
	PeerUnreachable        = "peer_unreachable"
	AddressUnreachable     = "address_unreachable"
	LinkDown               = "link_down"
	LinkDegraded           = "link_degraded"
	UDPBlocked             = "udp_blocked"
	Isolated               = "isolated"
	VoterDown              = "voter_down"
	ClockSkew              = "clock_skew"
	NoCatalog              = "no_catalog"
	DuplicateStructure     = "duplicate_structure"
	GrowthBlocked          = "growth_blocked"
	UnknownDataCenter      = "unknown_data_center"
	SiteDependency         = "site_dependency"
	StandbyBehind          = "standby_behind"
	StandbyMissing         = "standby_missing"
	PromotionFork          = "promotion_fork"
	PromotionPending       = "promotion_pending"
	AwaitingOtherSite      = "awaiting_other_site"
	ThirdSite              = "third_site"
	PartlyAltered          = "partly_altered"
	ArchiveLagging         = "archive_lagging"
	ArchiveFailed          = "archive_failed"
	NoQuorum               = "no_quorum"
	ReplicaStopped         = "replica_stopped"
	AwaitingSnapshot       = "awaiting_snapshot"
	SnapshotLost           = "snapshot_lost"
	SnapshotNotFetched     = "snapshot_not_fetched"
	LogNotCompacted        = "log_not_compacted"
	HistoryConflict        = "history_conflict"
	ReplicaQuarantined     = "replica_quarantined"
	ReplicaCorrupt         = "replica_corrupt"
	ReplicaSuperseded      = "replica_superseded"
	NoReplica              = "no_replica"
	NoSession              = "no_session"
	StateMachineFailed     = "state_machine_failed"
	DatabaseFailed         = "database_failed"
	FrozenReads            = "frozen_reads"
	KeeperStuck            = "keeper_stuck"
	ProviderFailed         = "provider_failed"
	CopyIncomplete         = "copy_incomplete"
	SlowConsumer           = "slow_consumer"
	ConsumerBehind         = "consumer_behind"
	UnreadErrors           = "unread_errors"
	SnapshotLoop           = "snapshot_loop"
	ReadDelayTooShort      = "read_delay_too_short"
	Diverged               = "diverged"
)

// WhereDir follows a command that advice gives with the operand DIR.
const WhereDir = ", where DIR is the data directory of a running node"

// CredentialsRemedy replaces the remedy of a condition that follows from a fault of the credentials.
const CredentialsRemedy = "first correct the keys or certificates, which keep running nodes from connecting; no data is lost"

// OtherClusterRemedy is the remedy on a node whose configured peers belong to another cluster, while its own are missing.
const OtherClusterRemedy = "if the other cluster replaces this node's, as after a restore, start this node with an empty data directory " +
	"(on Kubernetes, replace the pod and its volume); otherwise keep the directory, and correct PeersToContact or stop the other cluster's nodes; " +
	"if its peers' disks are lost and nothing was restored, this directory may hold the last copy"

// PromoteRemedy is the remedy for a lost quorum whose majority is in the other of two sites.
const PromoteRemedy = `start or reconnect the other site; if it is lost, take over here with copycat promote: see "Two sites", docs/operations/two-sites.md`

// ResumeRemedy is the remedy on a node that has restarted and waits for the other of two sites. It must not advise a
// promotion: if the other site was promoted meanwhile, a second one would discard that site's acknowledged writes.
const ResumeRemedy = "start or reconnect the other data center; if it is down and was not promoted, run copycat resume; " +
	"if it is gone permanently, run copycat remove-node for each of its nodes"

// MinorityWaitRemedy replaces ResumeRemedy in a site without a majority, which would have no quorum after the wait either.
const MinorityWaitRemedy = "start or reconnect the other data center, which has the majority of the voters; " +
	"if it is lost, take over here with copycat promote, or else see copycat recover -h"

// ArchiveQuorumRemedy is the remedy for an archiver that fails because a structure has no quorum.
const ArchiveQuorumRemedy = "start the nodes that are down, or see the other conditions; the archiver resumes by itself"

var (
	// credentialFaults has a node's own faults first.
	credentialFaults = []Kind{CertificateInvalid, CertificateUnsuitable, CredentialsRejected}
	// consequences usually follow from other kinds, the most remote last.
	consequences = []Kind{VoterDown, NoCatalog, NoQuorum, NoReplica, GrowthBlocked, UnknownDataCenter}
)

// IsAboutCredentials reports whether k says that keys or certificates keep nodes from connecting.
func (k Kind) IsAboutCredentials() bool { return slices.Contains(credentialFaults, k) }

// FollowsFromCredentials reports whether such a fault can cause k.
func (k Kind) FollowsFromCredentials() bool {
	return slices.Contains([]Kind{PeerUnreachable, AddressUnreachable, Isolated, VoterDown, NoCatalog, NoQuorum, NoReplica, SiteDependency}, k)
}

// FollowsFromOtherCluster reports whether a node can have k because its peers now belong to another cluster.
func (k Kind) FollowsFromOtherCluster() bool { return k == WrongCluster || k.FollowsFromCredentials() }

// FollowsFromWait reports whether a node can have k because its site waits for the other one.
func (k Kind) FollowsFromWait() bool { return k == NoQuorum || k == NoReplica || k == NoCatalog }

// Rank is lower for causes than for their consequences.
func (k Kind) Rank() int {
	if i := slices.Index(credentialFaults, k); i >= 0 {
		return i - len(credentialFaults) - 1
	}
	return slices.Index(consequences, k)
}
