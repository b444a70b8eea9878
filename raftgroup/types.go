package raftgroup

import "github.com/copycat-replication/copycat/raftgroup/api"

// LogStore is what the host needs of the node's durable log: one store for all
// groups. *wal.Log is the real one; its documentation has the contract. See [api.LogStore].
type LogStore = api.LogStore

// Message goes from a replica on one node to a replica on another. See [api.Message].
type Message = api.Message

// Network carries messages, calls and bulk streams between nodes. See [api.Network].
type Network = api.Network

// Node is what gossip knows of a live node: a hint. See [api.Node].
type Node = api.Node

// SiteRole says how the cluster prefers a node's data center. See [api.SiteRole].
type SiteRole = api.SiteRole

// The roles of a data center.
const (
	SiteOrdinary   = api.SiteOrdinary
	SiteFavored    = api.SiteFavored
	SitePrimary    = api.SitePrimary
	SiteNewPrimary = api.SiteNewPrimary
)

// Directory is what gossip knows: hints, never the truth. See [api.Directory].
type Directory = api.Directory

// Hosted is one replica that a node hosts. See [api.Hosted].
type Hosted = api.Hosted

// Clock tells the time. See [api.Clock].
type Clock = api.Clock

// Tasks runs what waits beside the steps: joins, calls, transfers. The default
// is goroutines and the runtime's timers; a simulation has one thread, and
// decides who goes on. See [api.Tasks].
type Tasks = api.Tasks

// GoTasks is Tasks with goroutines and the runtime's timers. The WaitGroup counts what was
// started, for whoever has to wait for it. See [api.GoTasks].
type GoTasks = api.GoTasks

// EventKind says what an Event is about. See [api.EventKind].
type EventKind = api.EventKind

// The kinds of events.
const (
	// EventLeaderChanged: the group has a leader that it had not a moment ago, as this
	// replica sees it. After a time without any, that may be the one of before.
	EventLeaderChanged = api.EventLeaderChanged
	// EventReplicaLost: the leader, on whose node this is told, gives up a
	// replica whose node is gone; it is to be replaced.
	EventReplicaLost = api.EventReplicaLost
	// EventReplicaReplaced: By has taken the place of Replica. Told on the leader's node.
	EventReplicaReplaced = api.EventReplicaReplaced
	// EventQuorumLost: this replica has known no leader for several election
	// time-outs. Nothing is committed, as far as it can see.
	EventQuorumLost = api.EventQuorumLost
	// EventQuorumRegained: there is a leader again.
	EventQuorumRegained = api.EventQuorumRegained
	// EventNodeJoined comes from gossip, never from a Host.
	EventNodeJoined = api.EventNodeJoined
	// EventNodeDown comes from gossip, never from a Host.
	EventNodeDown = api.EventNodeDown
)

// Event is something that happened to a group, as one of its replicas saw it. See [api.Event].
type Event = api.Event

// Role is what a replica does in its group at present. See [api.Role].
type Role = api.Role

// The roles of a replica.
const (
	RoleStarting         = api.RoleStarting         // it has made no step yet
	RolePrepared         = api.RolePrepared         // the birth of its group is not decided
	RoleAwaitingSnapshot = api.RoleAwaitingSnapshot // it cannot start without the file
	RoleLearner          = api.RoleLearner
	RoleFollower         = api.RoleFollower
	RoleCandidate        = api.RoleCandidate
	RoleLeader           = api.RoleLeader
	RoleStopped          = api.RoleStopped  // it has failed
	RoleSetAside         = api.RoleSetAside // its log is damaged: it is kept, and not used
)

// GroupStatus is what a replica knows of itself and its group. See [api.GroupStatus].
type GroupStatus = api.GroupStatus

// Missing says what a leader knows of a member that it does not hear of. See [api.Missing].
type Missing = api.Missing

// Token names one attempt at a birth. See [api.Token].
type Token = api.Token

// Genesis is what every replica of a group starts from: the same everywhere. See [api.Genesis].
type Genesis = api.Genesis

// Provider serializes the user's data structure. See [api.Provider] and SubscriptionConfig.
type Provider = api.Provider

// SubscriptionConfig says how a subscription behaves. Zero values mean the defaults.
// See [api.SubscriptionConfig].
type SubscriptionConfig = api.SubscriptionConfig

// StateMachine is the user's data structure, driven by its subscription. Apply,
// Capture and Restore are called by one goroutine at a time. See
// copycat.StateMachine for the contract. See [api.StateMachine].
type StateMachine = api.StateMachine

// SubscriptionObstacles says, by structure, why subscriptions on a host receive nothing.
// See [api.SubscriptionObstacles].
type SubscriptionObstacles = api.SubscriptionObstacles

// Quarantine describes a replica that is kept and not used, because it contradicts its group.
// See [api.Quarantine].
type Quarantine = api.Quarantine

// Conflict says that a replica here and one on another node have contradicted each other. See [api.Conflict].
type Conflict = api.Conflict

// Keyring holds the keys of encrypted structures. See [api.Keyring].
type Keyring = api.Keyring
